//! Has tonic make a client of the schema in the folder SCHEMA.
use std::{env, fs, io, path::Path};

fn main() -> io::Result<()> {
    let schema = env::var("SCHEMA").expect("SCHEMA names the folder of the schema");
    let sources = fs::read_dir(Path::new(&schema).join("edgegateway/v1"))?
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<io::Result<Vec<_>>>()?;
    let descriptors = Path::new(&env::var("OUT_DIR").expect("cargo sets it")).join("descriptors");
    tonic_prost_build::configure()
        .build_server(false)
        .file_descriptor_set_path(descriptors)
        .compile_protos(&sources, &[schema.into()])
}
