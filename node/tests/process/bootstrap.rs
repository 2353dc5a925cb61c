//! A command with several bootstrap servers.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use crate::broker::{Broker, highwater};
use crate::cli::finish;
use crate::tls::assert_ok;

/// A broker with a blocked disk closes the connections of clients, so that they use another. If it was the first
/// bootstrap server, every command failed, `cluster health` included.
#[test]
fn a_command_moves_past_a_broker_that_closes_at_its_request() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    let serving = broker.address();

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let bootstrap = format!("{},{serving}", listener.local_addr().unwrap());
    let blocked = std::thread::spawn(move || {
        let (mut client, _) = listener.accept().unwrap();
        let mut upstream = TcpStream::connect(serving).unwrap();
        // Only ApiVersions gets its response.
        upstream.write_all(&read_frame(&mut client)).unwrap();
        client.write_all(&read_frame(&mut upstream)).unwrap();
        read_frame(&mut client);
    });

    let mut command = highwater();
    command.args(["topic", "list", "--bootstrap", &bootstrap]);
    assert_ok(&finish(command, ""));
    blocked.join().unwrap();
}

/// A frame with its length prefix.
fn read_frame(stream: &mut TcpStream) -> Vec<u8> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    let mut body = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut body).unwrap();
    [&length[..], &body].concat()
}
