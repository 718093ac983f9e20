use super::*;
use std::task::Waker;
use tokio::io::{AsyncWriteExt, BufWriter, duplex};

#[tokio::test]
async fn tls_is_given_nothing_more_while_it_holds_bytes_back() {
    let (near, _unread) = duplex(1);
    let mut socket = Socket::Tls(Box::new(BufWriter::new(near)));
    socket.write_all(b"two").await.unwrap();
    let cx = &mut Context::from_waker(Waker::noop());
    assert!(Pin::new(&mut socket).poll_write(cx, b"x").is_pending());
    assert!(
        Pin::new(&mut socket)
            .poll_write_vectored(cx, &[IoSlice::new(b"x")])
            .is_pending()
    );
}
