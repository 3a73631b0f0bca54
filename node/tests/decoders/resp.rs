//! Checks the parser of Redis commands.

use futures::FutureExt;
use groupcache_node::redis::request::{ProtocolError, ReceiveBuffer, Words};

const MAX_ERROR_BYTES: usize = 128;

#[derive(Debug, Default, PartialEq)]
struct Parsed {
    commands: Vec<Words>,
    /// What has ended the connection after them.
    error: Option<ProtocolError>,
}

/// The input of a connection. Its commands do not depend on how it is split into packets, and survive a round trip.
pub(crate) fn decode(bytes: &[u8]) -> bool {
    let parsed = parse(bytes, usize::MAX);
    let packet_bytes = 1 + bytes.len() % 7;
    assert_eq!(parse(bytes, packet_bytes), parsed, "in packets of {packet_bytes} bytes");

    let mut encoded = Vec::new();
    for words in &parsed.commands {
        assert!(!words.is_empty(), "a command must have a name");
        encoded.extend_from_slice(format!("*{}\r\n", words.len()).as_bytes());
        for word in words.iter() {
            encoded.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
        }
    }
    assert_eq!(parse(&encoded, usize::MAX).commands, parsed.commands);

    if let Some(ProtocolError(message)) = &parsed.error {
        // A line break would end the reply early, and the client would take the rest for another one.
        assert!(message.len() <= MAX_ERROR_BYTES && !message.contains(['\r', '\n']), "{message:?}");
    }
    parsed.error.is_none() && !parsed.commands.is_empty()
}

fn parse(bytes: &[u8], packet_bytes: usize) -> Parsed {
    let mut buffer = ReceiveBuffer::default();
    let mut parsed = Parsed::default();
    for mut packet in bytes.chunks(packet_bytes) {
        while !packet.is_empty() {
            assert!(matches!(buffer.read(&mut packet).now_or_never(), Some(Ok(true))));
        }
        while let Some(command) = buffer.next().transpose() {
            match command {
                Ok(words) => parsed.commands.push(words),
                Err(error) => return Parsed { error: Some(error), ..parsed },
            }
        }
    }
    parsed
}
