//! A starting point for `raftline judge`. The contract is in docs/guides/build-your-own.md of the raftline package.

use serde_json::{json, Value};
use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::{env, thread};

#[allow(dead_code)] // later stages use all fields
struct Flags {
    id: String,
    listen: String,
    /// The id and address of each node, in the order given.
    nodes: Vec<(String, String)>,
    data: PathBuf,
    voters: Option<Vec<String>>,
}

fn parse_flags() -> Flags {
    let mut args = env::args().skip(1);
    let mut values = HashMap::new();
    while let (Some(name), Some(value)) = (args.next(), args.next()) {
        values.insert(name, value);
    }
    let required = |name: &str| match values.get(name) {
        Some(value) => value.clone(),
        None => panic!("missing option {name}"),
    };
    Flags {
        id: required("--id"),
        listen: required("--listen"),
        nodes: required("--nodes")
            .split(',')
            .map(|item| item.split_once('=').expect("expected id=address"))
            .map(|(id, address)| (id.to_string(), address.to_string()))
            .collect(),
        data: required("--data").into(),
        voters: values
            .get("--voters")
            .map(|text| text.split(',').map(String::from).collect()),
    }
}

fn failure(message: &str) -> Value {
    json!({"ok": false, "error": {"message": message}})
}

/// Returns the reply to a request. Each connection calls this from its own thread.
fn handle(request: &Value) -> Value {
    match request["op"].as_str() {
        Some("ping") => json!({"ok": true}),
        _ => failure("unknown op"),
    }
}

fn serve(mut stream: TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    for line in BufReader::new(stream.try_clone()?).split(b'\n') {
        let reply = match serde_json::from_slice(&line?) {
            Ok(request) => handle(&request),
            Err(_) => failure("expected a JSON object"),
        };
        stream.write_all(format!("{reply}\n").as_bytes())?;
    }
    Ok(())
}

fn main() -> io::Result<()> {
    let flags = parse_flags();
    let listener = TcpListener::bind(&flags.listen)?;
    println!("{} listens on {}", flags.id, flags.listen);
    for stream in listener.incoming().flatten() {
        thread::spawn(move || serve(stream));
    }
    Ok(())
}
