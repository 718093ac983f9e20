//! A socket that does not block, plain or with TLS.
//!
//! Invariant: a read leaves no decrypted bytes behind, so `poll` tells whether there is more to read.

use crate::certificates::Certificates;
use quorate_tls::rustls::ClientConnection;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

/// The size of rustls' input buffer, and so the most that it decrypts at once.
const DECRYPTED_BYTES_MAX: usize = 64 << 10;

/// A server's port for clients.
#[derive(Clone, Copy)]
pub struct Endpoint<'a> {
    pub address: SocketAddr,
    /// `None` for a plain port.
    pub certificates: Option<&'a Certificates>,
}

pub struct Socket {
    tcp: TcpStream,
    tls: Option<ClientConnection>,
}

impl Socket {
    /// Connects. The TLS handshake takes place during the first reads and flushes.
    pub fn connect(endpoint: Endpoint<'_>) -> io::Result<Socket> {
        let tcp = TcpStream::connect_timeout(&endpoint.address, Duration::from_secs(5))?;
        tcp.set_nodelay(true)?;
        tcp.set_nonblocking(true)?;
        let Some(certificates) = endpoint.certificates else {
            return Ok(Socket { tcp, tls: None });
        };
        let host = endpoint.address.ip().into();
        let mut tls =
            ClientConnection::new(certificates.client_config(), host).map_err(io::Error::other)?;
        // HTTP/2's flow control already limits the output.
        tls.set_buffer_limit(None);
        Ok(Socket {
            tcp,
            tls: Some(tls),
        })
    }

    pub fn fd(&self) -> BorrowedFd<'_> {
        self.tcp.as_fd()
    }

    pub fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Whether TLS records are waiting for a flush.
    pub fn wants_flush(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.wants_write())
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else {
            return self.tcp.read(buffer);
        };
        assert!(buffer.len() >= DECRYPTED_BYTES_MAX);
        let mut filled = 0;
        while buffer.len() - filled >= DECRYPTED_BYTES_MAX {
            match tls.read_tls(&mut self.tcp) {
                Ok(0) => break,
                Ok(_) => {}
                Err(_) if filled > 0 => break,
                Err(error) => return Err(error),
            }
            let state = tls.process_new_packets().map_err(io::Error::other)?;
            let end = filled + state.plaintext_bytes_to_read();
            tls.reader().read_exact(&mut buffer[filled..end])?;
            filled = end;
        }
        Ok(filled)
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.tls {
            Some(tls) => tls.writer().write(bytes),
            None => self.tcp.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        while let Some(tls) = &mut self.tls
            && tls.wants_write()
        {
            if tls.write_tls(&mut self.tcp)? == 0 {
                return Err(ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }
}
