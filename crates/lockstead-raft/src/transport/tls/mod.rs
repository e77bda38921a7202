//! TLS for both ports of a node. The certificates come from one directory, and are reloaded while the node runs.
//!
//! Nodes recognize each other by the name `peer.lockstead` in their certificates, not by their addresses, which may
//! change. A client whose certificate has the name `admin.lockstead` may do everything. So the CA must not be used for
//! anything else. Clients that ask for a name in `public.pem` get that certificate, which any CA may have signed.
//!
//! Invariants:
//! 1. Files that don't match each other are never used. The previous files stay in use then.
//! 2. New files are refused if they have a flaw that the previous ones don't have (see [`Certificates::flaws`]).
//! 3. New files apply only to new connections. Open connections are not affected.
//! 4. Files that work are never replaced by those of an unrelated CA, which no other node or client would trust.

mod chain;
mod configs;
mod x509;

use std::fmt;
use std::fs;
use std::io;
use std::ops::Range;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use lockstead_core::saved_text::read_pem;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep};
use tokio_rustls::{TlsAcceptor, TlsConnector, server};

pub use self::chain::NODE_NAME;
use self::chain::{Chain, date, in_words, node_name, out_of_date, roots};
use self::configs::{configs, has_name};
pub use self::x509::CertificateInfo;
use self::x509::{certificates, private_key};
use crate::error::NotReady;

/// The name in the certificate of an operator who may do everything.
pub const ADMIN_NAME: &str = "admin.lockstead";

/// How often the files are read. They are polled, because Kubernetes updates a mounted Secret by swapping a symlink,
/// which a watch on the file would miss.
const RELOAD_EVERY: Duration = Duration::from_secs(10);
const LOG_REFUSED_PEER_EVERY: Duration = Duration::from_mins(1);
const DAY: Duration = Duration::from_hours(24);
/// How long before a certificate expires the daily warnings begin.
const WARN_BEFORE_EXPIRY: Duration = Duration::from_hours(20 * 24);

/// The reason why certificates can't be used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {why}", file.display())]
pub struct TlsError {
    /// The file.
    pub file: PathBuf,
    /// What is wrong with it.
    pub why: String,
}

/// The role that a certificate gives to its owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A node of the cluster.
    Node,
    /// An operator who may do everything.
    Admin,
}

/// The certificates of a node. Clones share them.
#[derive(Clone, Debug)]
pub struct Tls(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    dir: PathBuf,
    in_force: Mutex<Arc<Certificates>>,
    /// The reason why the files on disk were refused, if they were.
    refused: Mutex<Option<String>>,
    /// Whether this process has served in its cluster. Until then, its files may be the wrong ones.
    has_served: AtomicBool,
    /// The last time that this node logged that it refused another node's certificate.
    refused_peer_logged_at: Mutex<Option<Instant>>,
}

/// The parsed certificates, and the TLS configurations that are built from them.
#[derive(Debug)]
struct Certificates {
    for_clients: Arc<ServerConfig>,
    for_peers: Arc<ServerConfig>,
    to_peers: Arc<ClientConfig>,
    node: Chain,
    public: Option<Chain>,
    roots: Arc<RootCertStore>,
    /// The CA that the node's chain leads to. If there are several, this is the valid one that expires last.
    own_ca: CertificateInfo,
    /// The reason why other nodes will refuse this node's certificate when it dials them, if there is one.
    refused_as_client: Option<String>,
    expiry: Expiry,
    files: Files,
}

/// The expiry times of the certificates, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// The earliest expiry of the node's certificate and the intermediate certificates that it needs.
    pub node_unix_s: u64,
    /// The earliest expiry of the certificates in the CA file.
    pub ca_unix_s: u64,
    /// The expiry of the certificate in `public.pem` or of its issuer, if that file exists.
    pub public_unix_s: Option<u64>,
}

/// The files as they were read.
#[derive(Clone, PartialEq, Eq)]
struct Files {
    /// The node's certificate with its intermediate certificates. This may be the same file as `key`.
    certificate: (PathBuf, Vec<u8>),
    key: (PathBuf, Vec<u8>),
    ca: (PathBuf, Vec<u8>),
    public: Option<(PathBuf, Vec<u8>)>,
}

impl Tls {
    /// Reads the files of a directory: `node.pem` and `ca.pem` as `lockstead cert` makes them, or `tls.crt`, `tls.key` and
    /// `ca.crt`; and `public.pem` if it is there.
    ///
    /// # Errors
    /// A file can't be read or used. The error names the file and the reason.
    pub fn open(dir: &Path) -> Result<Self, TlsError> {
        let certificates = Files::read(dir)?.parse()?;
        certificates.warn();
        let (dir, in_force) = (dir.to_owned(), Mutex::new(Arc::new(certificates)));
        Ok(Self(Arc::new(Shared {
            dir,
            in_force,
            refused: Mutex::default(),
            has_served: AtomicBool::new(false),
            refused_peer_logged_at: Mutex::default(),
        })))
    }

    /// Returns the TLS configuration for requests to the client port of other nodes, and the name in their
    /// certificates.
    #[must_use]
    pub fn to_nodes(&self) -> (Arc<ClientConfig>, ServerName<'static>) {
        (Arc::clone(&self.in_force().to_peers), node_name())
    }

    /// Whether one of this node's certificates is valid for this host name or IP address.
    #[must_use]
    pub fn has_name(&self, host: &str) -> bool {
        let in_force = self.in_force();
        let mut chains = in_force.public.iter().chain([&in_force.node]);
        chains.any(|chain| has_name(&chain.certified.cert[0], host.trim_matches(['[', ']'])))
    }

    /// Checks that the node's certificate, its chain and its CA have not expired by `now`.
    ///
    /// # Errors
    /// [`NotReady::CertificateExpired`].
    pub fn readiness(&self, now: SystemTime) -> Result<(), NotReady> {
        let now_unix_s = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
        let Certificates { files, expiry, own_ca, .. } = &*self.in_force();
        for ((file, _), end) in [(&files.certificate, expiry.node_unix_s), (&files.ca, own_ca.not_after_unix_s)] {
            if end < now_unix_s {
                // Anybody may ask whether a node is ready, so the directory is left out.
                let file = file.file_name().unwrap_or_default().display().to_string();
                return Err(NotReady::CertificateExpired { file, date: date(end) });
            }
        }
        Ok(())
    }

    fn in_force(&self) -> Arc<Certificates> {
        Arc::clone(&self.0.in_force.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// When the certificates in force expire.
    #[must_use]
    pub fn expiry(&self) -> Expiry {
        self.in_force().expiry
    }

    /// The time in which each certificate in force is valid, in seconds since 1970: `node`, its `ca`, and `public` if there is one.
    #[must_use]
    pub fn lifetimes(&self) -> Vec<(&'static str, Range<u64>)> {
        let Certificates { node, public, own_ca, expiry, .. } = &*self.in_force();
        let mut lifetimes = vec![
            ("node", node.lifetime_until(expiry.node_unix_s)),
            ("ca", own_ca.not_before_unix_s..own_ca.not_after_unix_s),
        ];
        lifetimes.extend(public.iter().map(|chain| ("public", chain.lifetime_until(chain.public_expiry_unix_s()))));
        lifetimes
    }

    /// Whether the files on disk can't be used, so that older ones are in force.
    #[must_use]
    pub fn has_refused_files(&self) -> bool {
        self.0.refused.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    /// Reads the files now, and uses them if they have changed. If they can't be used, the log says why, once.
    pub fn reload(&self) {
        // The mutex stays locked during the whole reload, so that older files never replace newer ones.
        let mut refused = self.0.refused.lock().unwrap_or_else(PoisonError::into_inner);
        let why = self.use_new_files().err().map(|why| why.to_string());
        if why != *refused
            && let Some(why) = &why
        {
            tracing::error!("can't use the new certificates, so the old ones stay in use: {why}");
        }
        *refused = why;
    }

    fn use_new_files(&self) -> Result<(), TlsError> {
        let files = Files::read(&self.0.dir)?;
        if files != self.in_force().files {
            let certificates = Arc::new(files.parse()?);
            let mut flaws = certificates.flaws().into_iter().zip(self.in_force().flaws());
            if let Some(flaw) = flaws.find_map(|(new, old)| new.filter(|_| old.is_none())) {
                return Err(flaw);
            }
            self.check_related(&certificates)?;
            let (old, new) = (self.expiry().public_unix_s, certificates.expiry.public_unix_s);
            if let Some(expiry) = new.filter(|expiry| new < old && *expiry < UnixTime::now().as_secs()) {
                return Err(TlsError {
                    file: self.0.dir.join("public.pem"),
                    why: format!("it expired on {}", date(expiry)),
                });
            }
            *self.0.in_force.lock().unwrap_or_else(PoisonError::into_inner) = certificates;
            tracing::info!("now using the new certificates in {}", self.0.dir.display());
            self.in_force().warn();
        }
        Ok(())
    }

    /// Checks invariant 4. In each step of a rotation, the old files trust the new certificate, or the new files the old one.
    fn check_related(&self, new: &Certificates) -> Result<(), TlsError> {
        let old = self.in_force();
        let now_unix_s = UnixTime::now().as_secs();
        let trusts =
            |one: &Certificates, other: &Certificates| other.node.check_as_server(&one.roots, now_unix_s).is_ok();
        let works = self.0.has_served.load(Ordering::SeqCst) && self.readiness(SystemTime::now()).is_ok();
        if !works || trusts(&old, new) || trusts(new, &old) {
            return Ok(());
        }
        let why = "it is from another CA than the files in use, so nodes and clients would refuse this node. To change the \
                   CA, first add the new one to the old file everywhere. A restart takes these files as they are";
        Err(TlsError { file: new.files.ca.0.clone(), why: why.to_owned() })
    }

    /// Notes that the cluster accepts this node with its present files.
    pub(crate) fn note_serving(&self) {
        self.0.has_served.store(true, Ordering::SeqCst);
    }

    /// Reloads the files every few seconds, until it is dropped.
    pub(crate) async fn keep_reading(self) {
        let mut logged_at = SystemTime::now();
        let mut was_ready = true;
        loop {
            sleep(RELOAD_EVERY).await;
            self.reload();
            let readiness = self.readiness(SystemTime::now());
            if was_ready && let Err(why) = &readiness {
                tracing::error!("this node is not ready: {why}");
            }
            was_ready = readiness.is_ok();
            if logged_at.elapsed().is_ok_and(|since| since >= DAY) {
                logged_at = SystemTime::now();
                self.in_force().warn();
            }
        }
    }

    /// Accepts a client's TLS handshake. A client needs no certificate, but one from another CA is refused.
    ///
    /// # Errors
    /// The handshake failed.
    pub async fn accept<S>(&self, stream: S) -> io::Result<(server::TlsStream<S>, Option<Role>)>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let stream = TlsAcceptor::from(Arc::clone(&self.in_force().for_clients)).accept(stream).await?;
        let role = role(stream.get_ref().1.peer_certificates());
        Ok((stream, role))
    }

    /// Accepts the TLS handshake of another node, which must show a node's certificate.
    pub(crate) async fn accept_peer<S>(&self, stream: S) -> io::Result<server::TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let stream = TlsAcceptor::from(Arc::clone(&self.in_force().for_peers)).accept(stream).await?;
        match role(stream.get_ref().1.peer_certificates()) {
            Some(Role::Node) => Ok(stream),
            _ => Err(io::Error::new(io::ErrorKind::PermissionDenied, "its certificate is not a node's")),
        }
    }

    /// Makes the TLS handshake with another node. If that node's certificate is refused, it logs an error, because
    /// retrying won't help.
    pub(crate) async fn dial_peer<S>(&self, stream: S, at: &str) -> io::Result<tokio_rustls::client::TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let dialed = TlsConnector::from(Arc::clone(&self.in_force().to_peers)).connect(node_name(), stream).await;
        let wrong = dialed.as_ref().err().and_then(|error| error.get_ref()?.downcast_ref::<rustls::Error>());
        if let Some(wrong @ rustls::Error::InvalidCertificate(_)) = wrong {
            let mut logged_at = self.0.refused_peer_logged_at.lock().unwrap_or_else(PoisonError::into_inner);
            if logged_at.is_none_or(|logged_at| logged_at.elapsed() >= LOG_REFUSED_PEER_EVERY) {
                *logged_at = Some(Instant::now());
                tracing::error!(
                    "the certificate of the node at {at} was refused: {wrong}. Do both nodes belong to one cluster?"
                );
            }
        }
        dialed
    }
}

fn role(certificates: Option<&[CertificateDer<'_>]>) -> Option<Role> {
    match certificates?.first()? {
        first if has_name(first, NODE_NAME) => Some(Role::Node),
        first if has_name(first, ADMIN_NAME) => Some(Role::Admin),
        _ => None,
    }
}

/// The contents are left out, because they include a private key.
impl fmt::Debug for Files {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Files(..)")
    }
}

impl Files {
    fn read(dir: &Path) -> Result<Self, TlsError> {
        let read = |name: &str| {
            let file = dir.join(name);
            fs::File::open(&file)
                .and_then(read_pem)
                .map(|bytes| (file.clone(), bytes))
                .map_err(|error| TlsError { file, why: error.to_string() })
        };
        let public = dir.join("public.pem").symlink_metadata().is_ok().then(|| read("public.pem")).transpose()?;
        if dir.join("tls.crt").exists() {
            return Ok(Self { certificate: read("tls.crt")?, key: read("tls.key")?, ca: read("ca.crt")?, public });
        }
        let node = read("node.pem")?;
        Ok(Self { key: node.clone(), certificate: node, ca: read("ca.pem")?, public })
    }

    fn parse(&self) -> Result<Certificates, TlsError> {
        let now_unix_s = UnixTime::now().as_secs();
        let Self { certificate: (file, pem), key: (key_file, key_pem), ca: (ca_file, ca_pem), public } = self;
        let chain = certificates(pem).map_err(wrong(file))?;
        let node = private_key(key_pem).and_then(|key| Chain::new(chain, &key)).map_err(wrong(key_file))?;
        let anchors = certificates(ca_pem).map_err(wrong(ca_file))?;
        let cas = anchors.iter().map(CertificateInfo::parse).collect::<Result<Vec<_>, _>>().map_err(wrong(ca_file))?;
        let roots = roots(&anchors).map_err(wrong(ca_file))?;
        let read_public = |pem| Chain::new(certificates(pem)?, &private_key(pem)?);
        let public = public.as_ref().map(|(file, pem)| read_public(pem).map_err(wrong(file))).transpose()?;
        let expiry = Expiry {
            node_unix_s: node.check_as_server(&roots, now_unix_s).map_err(wrong(file))?,
            ca_unix_s: cas.iter().map(|ca| ca.not_after_unix_s).min().unwrap_or(0),
            public_unix_s: public.as_ref().map(Chain::public_expiry_unix_s),
        };
        let own_ca = cas.into_iter().zip(&anchors).max_by_key(|(ca, anchor)| {
            (node.leads_to(anchor, now_unix_s), out_of_date(ca, now_unix_s).is_none(), ca.not_after_unix_s)
        });
        let (own_ca, _) = own_ca.expect("a file without a certificate was refused");
        let refused_as_client = node.check_as_client(&roots, now_unix_s).err();
        let (for_clients, for_peers, to_peers) =
            configs(&roots, &node, public.as_ref()).map_err(in_words).map_err(wrong(file))?;
        let files = self.clone();
        Ok(Certificates {
            for_clients,
            for_peers,
            to_peers,
            node,
            public,
            roots,
            own_ca,
            refused_as_client,
            expiry,
            files,
        })
    }
}

fn wrong(file: &Path) -> impl FnOnce(String) -> TlsError {
    move |why| TlsError { file: file.to_owned(), why }
}

/// Returns the certificates of a PEM file in their order. There is at least one. They are not verified.
///
/// # Errors
/// The file can't be read or parsed.
pub fn certificates_in(file: &Path) -> Result<Vec<CertificateInfo>, TlsError> {
    let pem = fs::File::open(file).and_then(read_pem).map_err(|error| error.to_string());
    pem.and_then(|pem| certificates(&pem)?.iter().map(CertificateInfo::parse).collect()).map_err(wrong(file))
}

impl Certificates {
    /// Returns the flaws of the node's certificate, the CA and `public.pem`. A flaw makes some connections fail.
    ///
    /// A flaw does not stop a start, because other connections work: a single node dials nobody, and rustls, unlike
    /// OpenSSL, ignores the dates of a CA.
    fn flaws(&self) -> [Option<TlsError>; 3] {
        let now_unix_s = UnixTime::now().as_secs();
        let public = self.public.as_ref().zip(self.files.public.as_ref());
        [
            self.refused_as_client.clone().map(wrong(&self.files.certificate.0)),
            out_of_date(&self.own_ca, now_unix_s).map(wrong(&self.files.ca.0)),
            public.and_then(|(chain, (file, _))| chain.public_flaw(now_unix_s).map(wrong(file))),
        ]
    }

    /// Logs the flaws, any key that all users can read, and any certificate that expires soon.
    fn warn(&self) {
        for flaw in self.flaws().into_iter().flatten() {
            tracing::error!("other nodes or clients will refuse this node: {flaw}");
        }
        for (key, _) in self.files.public.iter().chain([&self.files.key]) {
            if fs::metadata(key).is_ok_and(|metadata| metadata.permissions().mode() & 0o004 != 0) {
                tracing::warn!("all users of this machine can read the key in {}", key.display());
            }
        }
        let now = UnixTime::now().as_secs();
        if let Some(expiry) = self.expiry.public_unix_s.filter(|expiry| *expiry < now + WARN_BEFORE_EXPIRY.as_secs()) {
            tracing::warn!("clients refuse public.pem after {}: get a new one", date(expiry));
        }
        for ((file, _), expiry) in
            [(&self.files.certificate, self.expiry.node_unix_s), (&self.files.ca, self.expiry.ca_unix_s)]
        {
            if expiry < now + WARN_BEFORE_EXPIRY.as_secs() {
                tracing::warn!(
                    "a certificate in {} expires on {}. Without a new one the cluster stops: see `lockstead cert \
                     renew --help`",
                    file.display(),
                    date(expiry)
                );
            }
        }
    }
}
