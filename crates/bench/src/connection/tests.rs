use super::*;

fn stream(on_message: OnMessage) -> Stream {
    Stream::new(1, 7, on_message)
}

#[test]
fn messages_are_delivered_whole_however_they_are_split() {
    let mut bytes = Vec::new();
    let messages: [&[u8]; 4] = [b"first", b"", b"x", &[9; 1000]];
    for message in messages {
        bytes.push(0);
        bytes.extend((message.len() as u32).to_be_bytes());
        bytes.extend_from_slice(message);
    }
    for piece in [1, 2, 3, 7, 64, bytes.len()] {
        let mut stream = stream(OnMessage::Deliver);
        let mut taken = Vec::new();
        for part in bytes.chunks(piece) {
            stream.receive(part, &mut |tag, message| {
                assert_eq!(tag, 7);
                taken.push(message.to_vec());
            });
        }
        assert_eq!(taken.len() as u64, stream.messages, "pieces of {piece}");
        assert_eq!(stream.bytes, 1006);
        assert!(taken.iter().zip(messages).all(|(a, b)| a == b));
    }
}

#[test]
fn a_reset_after_the_end_of_a_stream_is_ignored() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    let endpoint = Endpoint {
        address,
        certificates: None,
    };
    let mut connection = Connection::open(endpoint).expect("the listener accepts");
    let id = connection.start(Method::KVPut, b"", true, OnMessage::Count, 7);
    let mut finished = Vec::new();
    let mut frame = |kind, flags, payload: &[u8]| {
        connection.receive_frame(kind, flags, id, payload, &mut finished, &mut |_, _| {})
    };
    frame(HEADERS, END_STREAM, b"").expect("the end of the stream");
    frame(RST_STREAM, 0, &[0; 4]).expect("a late reset");
    assert!(frame(HEADERS, END_STREAM, b"").is_err());
    assert_eq!(finished.len(), 1);
}

#[test]
fn a_long_message_is_split_and_its_last_frame_ends_the_stream() {
    let mut output = Vec::new();
    data_frames(&mut output, 3, &vec![1; 40_000], true);
    let mut at = 0;
    let mut total = 0;
    let mut ends = Vec::new();
    while at < output.len() {
        let bytes = usize::from(output[at + 1]) << 8 | usize::from(output[at + 2]);
        assert!(bytes <= FRAME_BYTES_MAX);
        ends.push(output[at + 4] & END_STREAM);
        total += bytes;
        at += FRAME_HEAD_BYTES + bytes;
    }
    assert_eq!(total, 40_005);
    assert_eq!(ends, [0, 0, 1]);
}
