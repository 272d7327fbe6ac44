//! `generate DESCRIPTORS FOLDER`: converts the output of `protoc --descriptor_set_out` to prost messages, and to a byte
//! string constant that src/message_pack.rs reads.
use prost::Message;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, descriptors, folder] = arguments.as_slice() else {
        return Err("expected DESCRIPTORS and FOLDER".into());
    };
    let data = std::fs::read(descriptors)?;
    let text = data.escape_ascii();
    std::fs::write(format!("{folder}/descriptors.rs"), format!("pub const DESCRIPTORS: &[u8] = b\"{text}\";\n"))?;
    let descriptors = prost_types::FileDescriptorSet::decode(data.as_slice())?;
    prost_build::Config::new().enable_type_names().out_dir(folder).compile_fds(descriptors)?;
    Ok(())
}
