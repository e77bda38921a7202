//! The certificates of a cluster that speaks TLS, and where it does.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

use crate::process::isolated;

/// The nodes of this process's clusters that speak TLS, and how the administrator talks to each.
static SPOKEN_AT: Mutex<BTreeMap<SocketAddr, Arc<ClientConfig>>> = Mutex::new(BTreeMap::new());

/// The certificates of one cluster. All of its nodes have the same.
#[derive(Clone, Debug)]
pub struct Certs {
    dir: PathBuf,
    admin: Arc<ClientConfig>,
    stranger: Arc<ClientConfig>,
}

impl Certs {
    /// Has the binary make them in a new directory.
    ///
    /// # Errors
    /// When it does not, or when they can't be read.
    pub fn make(binary: &Path, dir: PathBuf) -> io::Result<Self> {
        let made = isolated(binary).args(["cert", "new"]).arg(&dir).args(["--node", "127.0.0.1"]).output()?;
        if !made.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&made.stderr).into_owned()));
        }
        Self::read(dir)
    }

    /// Reads those that `lockstead cert new` has made in this directory.
    ///
    /// # Errors
    /// When `ca.pem` or `admin.pem` can't be read.
    pub fn read(dir: PathBuf) -> io::Result<Self> {
        let (admin, stranger) = (Arc::new(config(&dir, Some("admin.pem"))?), Arc::new(config(&dir, None)?));
        Ok(Self { dir, admin, stranger })
    }

    /// The directory that they are in.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The options of a node that uses them.
    pub fn args(&self) -> [String; 2] {
        ["--tls-dir".to_owned(), self.dir.join("127.0.0.1").display().to_string()]
    }

    /// From now on each connection to this address is the administrator's, unless it is opened for somebody else.
    pub fn speak_at(&self, address: SocketAddr) {
        let mut spoken_at = SPOKEN_AT.lock().unwrap_or_else(PoisonError::into_inner);
        spoken_at.insert(address, Arc::clone(&self.admin));
    }

    /// How the administrator talks to nodes.
    pub fn admin(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.admin)
    }

    /// How those talk to nodes who have no certificate.
    pub fn stranger(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.stranger)
    }
}

/// How the administrator talks to a node; `None` if it speaks no TLS.
pub(crate) fn spoken_at(address: SocketAddr) -> Option<Arc<ClientConfig>> {
    SPOKEN_AT.lock().unwrap_or_else(PoisonError::into_inner).get(&address).cloned()
}

fn config(dir: &Path, own: Option<&str>) -> io::Result<ClientConfig> {
    let mut roots = RootCertStore::empty();
    let ca = CertificateDer::from_pem_file(dir.join("ca.pem")).map_err(io::Error::other)?;
    roots.add(ca).map_err(io::Error::other)?;
    #[expect(deprecated, reason = "see ADR 11")]
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let config = config.with_safe_default_protocol_versions().map_err(io::Error::other)?.with_root_certificates(roots);
    let Some(own) = own else { return Ok(config.with_no_client_auth()) };
    let certificate = CertificateDer::from_pem_file(dir.join(own)).map_err(io::Error::other)?;
    let key = PrivateKeyDer::from_pem_file(dir.join(own)).map_err(io::Error::other)?;
    config.with_client_auth_cert(vec![certificate], key).map_err(io::Error::other)
}
