//! A client for the store that the gateways of a site share: values, objects of any size, and change notifications. It
//! can also read the gateway's tags and send commands. See README.md.
mod attempts;
mod calls;
mod client;
mod entries;
mod errors;
mod filters;
mod gateways;
mod leases;
mod limits;
mod lists;
pub mod message_pack;
mod objects;
pub mod schema;
mod shared_writes;
mod tags;
mod tasks;
mod tokens;
mod watches;

pub use client::{Client, Options, Query};
pub use entries::{Condition, Entry, Label, Object, Operation, Write};
pub use errors::{Error, Kind, Result};
pub use filters::{Filter, Labeled, label};
pub use leases::Lease;
pub use lists::{Listing, Pages, Readings, Subscription};
pub use objects::File;
pub use tags::{CommandResult, History, Reading, Tag, TagUpdate, Value};
pub use watches::{Change, Watch};
