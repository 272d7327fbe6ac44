//! A client that has what tonic made of the schema: STEPS ADDRESS ID SECRET. See ../../../test_strangers.py.
use std::error::Error;

use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, SerializeOptions};
use serde_json::{Serializer, Value};
use tonic::{Request, transport::Endpoint};

mod schema {
    tonic::include_proto!("edgegateway.v1");
}
use schema::{application_service_client::ApplicationServiceClient, storage_service_client::StorageServiceClient};

const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors"));

/// Calls the method of that name: bytes of its request → bytes of its answer.
macro_rules! call {
    ($client:ident, $method:expr, $request:expr; $($name:literal $function:ident,)*) => {
        match $method {
            $($name => {
                let request = Request::new(Message::decode($request)?);
                $client.$function(request).await?.into_inner().encode_to_vec()
            })*
            other => return Err(format!("no call for {other}").into()),
        }
    };
}

fn say(method: &str, kind: MessageDescriptor, answer: &[u8]) -> Result<(), Box<dyn Error>> {
    let mut text = Serializer::new(Vec::new());
    let options = SerializeOptions::new().use_proto_field_name(true);
    DynamicMessage::decode(kind, answer)?.serialize_with_options(&mut text, &options)?;
    println!("[{method:?}, {}]", String::from_utf8(text.into_inner())?);
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [steps, address, id, secret] = words.as_slice() else {
        return Err("expected STEPS ADDRESS ID SECRET".into());
    };
    let channel = Endpoint::from_shared(format!("http://{address}"))?.connect().await?;
    let asked = schema::GetTokenRequest { id: Some(id.clone()), secret: Some(secret.clone()) };
    let answer = ApplicationServiceClient::new(channel.clone()).get_token(asked).await?.into_inner();
    let token: tonic::metadata::AsciiMetadataValue = format!("Bearer {}", answer.token()).parse()?;
    let mut storage = StorageServiceClient::with_interceptor(channel, move |mut request: Request<()>| {
        request.metadata_mut().insert("authorization", token.clone());
        Ok(request)
    });

    let service = DescriptorPool::decode(DESCRIPTORS)?
        .get_service_by_name("edgegateway.v1.StorageService")
        .ok_or("the schema has no StorageService")?;
    let kinds = |name: &str| service.methods().find(|method| method.name() == name).ok_or(format!("no method {name}"));
    let steps: Vec<(String, Value)> = serde_json::from_slice(&std::fs::read(steps)?)?;
    for (name, request) in steps {
        let method = kinds(&name)?;
        let request = DynamicMessage::deserialize(method.input(), request)?.encode_to_vec();
        let answer = call! {storage, name.as_str(), request.as_slice();
            "Read" read,
            "ReadMany" read_many,
            "Write" write,
            "WriteMany" write_many,
            "WriteEach" write_each,
            "Delete" delete,
            "DeleteMany" delete_many,
            "List" list,
            "Query" query,
            "Transact" transact,
            "OpenSession" open_session,
            "GrantLease" grant_lease,
            "RenewLeases" renew_leases,
            "RevokeLeases" revoke_leases,
        };
        say(&name, method.output(), &answer)?;
    }

    let asked = schema::WatchRequest { from_revision: Some(1), ..Default::default() };
    let mut heard = storage.watch(asked).await?.into_inner();
    loop {
        let answer = heard.message().await?.ok_or("the watch ended")?;
        if !answer.changes.is_empty() {
            return say("Watch", kinds("Watch")?.output(), &answer.encode_to_vec());
        }
    }
}
