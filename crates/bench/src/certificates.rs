//! The certificates for mutual TLS between the load generator and a server on the loopback address.

use quorate_tls::generate::{self, Authority, Generated, Validity};
use quorate_tls::rustls::ClientConfig;
use quorate_tls::{FileContent, KeyPair, Policy, Protocol, Roots, Verifier};
use std::error::Error;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::UNIX_EPOCH;
use std::{fs, io};

pub struct Certificates {
    /// The server's files, each with the flag that names it.
    server_files: [(&'static str, FileContent); 3],
    client: KeyPair,
    roots: Arc<Roots>,
}

impl Certificates {
    /// A new CA, and its certificates for a server and a client. All keys are on P-256.
    pub fn generate() -> Result<Certificates, Box<dyn Error + Send + Sync>> {
        let validity = Validity::days_from(UNIX_EPOCH.elapsed()?, 365);
        let (ca, ca_key) = files("ca", generate::ca("ca", validity)?);
        let authority = Authority::parse(&ca, &ca_key)?;
        let hosts = [Ipv4Addr::LOCALHOST.to_string()];
        let (server, server_key) = files("server", authority.issue("server", &hosts, validity)?);
        let (client, client_key) = files("client", authority.issue("client", &[], validity)?);
        Ok(Certificates {
            client: KeyPair::parse(&client, &client_key)?,
            roots: Arc::new(Roots::parse(&ca)?),
            server_files: [
                ("trusted-ca-file", ca),
                ("cert-file", server),
                ("key-file", server_key),
            ],
        })
    }

    /// Writes the server's files into `directory`, and returns the server's flags for mutual TLS.
    pub fn install(&self, directory: &Path) -> io::Result<Vec<String>> {
        let mut flags = vec!["--client-cert-auth".to_owned()];
        for (flag, file) in &self.server_files {
            let path = directory.join(&file.path);
            fs::write(&path, &file.bytes)?;
            flags.push(format!("--{flag}={}", path.display()));
        }
        Ok(flags)
    }

    /// The configuration for one full handshake.
    pub fn client_config(&self) -> Arc<ClientConfig> {
        let verifier = Verifier::new(Some(Policy::trusting(self.roots.clone())));
        Protocol::default().client(Some(&self.client), verifier, &[b"h2"])
    }
}

/// The files of a certificate and of its key.
fn files(name: &str, generated: Generated) -> (FileContent, FileContent) {
    let file = |extension, pem: String| FileContent {
        path: Path::new(name).with_extension(extension),
        bytes: pem.into_bytes(),
    };
    (
        file("crt", generated.certificate),
        file("key", generated.key),
    )
}
