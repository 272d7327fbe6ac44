//! Runs the conformance cases with the Rust SDK, and prints one line of JSON per case.
//! See clients/conformance/README.md.
mod cases;
mod steps;

use std::error::Error;
use std::process::ExitCode;

use edge_gateway::{Client, Options};
use serde_json::{Value, json};

#[tokio::main]
async fn main() -> Result<ExitCode, Box<dyn Error>> {
    let (mut options, mut addresses) = (Options::default(), Vec::new());
    let (mut rounds, mut list) = (1, "../conformance/cases.json".to_owned());
    let mut arguments = std::env::args().skip(1);
    while let Some(argument) = arguments.next() {
        if !argument.starts_with("--") {
            addresses.push(argument);
            continue;
        }
        let value = arguments.next().ok_or_else(|| format!("{argument}: expected a value"))?;
        match argument.as_str() {
            "--application" => options.application = value,
            "--secret" => options.secret = value,
            "--authority" => options.authority = Some(value.into()),
            "--rounds" => rounds = value.parse()?,
            "--list" => list = value,
            _ => return Err(format!("unknown option {argument}").into()),
        }
    }
    let file: Value = serde_json::from_str(&std::fs::read_to_string(list)?)?;
    let client = Client::new(addresses.clone(), options.clone())?;
    let mut code = ExitCode::SUCCESS;
    for _ in 0..rounds {
        for case in file["cases"].as_array().ok_or("the file has no cases")? {
            let mut running = cases::Case::new(client.clone(), options.clone(), addresses.clone());
            let failure = running.run(&case["steps"]).await;
            if !failure.is_empty() {
                code = ExitCode::FAILURE;
            }
            println!("{}", json!({"case": case["name"], "fault": failure}));
        }
    }
    Ok(code)
}
