//! The fake provider as a process, which prints `{"port": …}` as one line and ends when its input is closed.

use std::io::{self, Read, Write};

use fake_provider::ProviderServer;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let provider = ProviderServer::start()?;
    let mut out = io::stdout().lock();
    writeln!(out, "{}", serde_json::json!({ "port": provider.port() }))?;
    out.flush()?;
    io::stdin().lock().read_to_end(&mut Vec::new())?;
    Ok(())
}
