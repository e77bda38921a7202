//! TLS for both ports of a node, from one directory of files that are read anew while it runs.
//!
//! Nodes know each other by the name `peer.lockstead` in their certificates, not by their addresses, which may change. Who
//! has a certificate with the name `admin.lockstead` may do everything. So the CA must sign for nothing else.
//! Clients that ask for a name in `public.pem` get that certificate, which any CA may have signed.
//!
//! Invariants:
//! 1. What does not fit together is never used: the files before it stay in force.
//! 2. A new file counts for new connections; those that are open go on.

use std::fmt;
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier, verify_server_name};
use rustls::crypto::ring::kx_group::{SECP256R1, X25519};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep};
use tokio_rustls::{TlsAcceptor, TlsConnector, server};

/// The name in the certificate of each node.
pub const NODE_NAME: &str = "peer.lockstead";
/// The name in the certificate of an operator who may do everything.
pub const ADMIN_NAME: &str = "admin.lockstead";

/// How often the files are looked at. A mounted Secret changes by a link, which no notification shows.
const LOOK_EVERY: Duration = Duration::from_secs(10);
const SAY_DISTRUST_AGAIN: Duration = Duration::from_mins(1);
const DAY: Duration = Duration::from_hours(24);
/// How long before a certificate expires the daily warnings begin.
const SAY_BEFORE: Duration = Duration::from_hours(20 * 24);
/// The year 9999: no certificate lasts until then.
const FAR: Duration = Duration::from_secs(253_402_300_799);

/// Why certificates can't be used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {why}", file.display())]
pub struct TlsError {
    /// The file.
    pub file: PathBuf,
    /// What is wrong with it.
    pub why: String,
}

/// Whom a certificate names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A node of the cluster.
    Node,
    /// Who may do everything.
    Admin,
}

/// The certificates of a node. Clones are one.
#[derive(Clone, Debug)]
pub struct Tls(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    dir: PathBuf,
    in_force: Mutex<Arc<Certificates>>,
    /// Why the files on disk are not in force.
    refused: Mutex<Option<String>>,
    /// When it was last said that another node's certificate is wrong.
    distrust_said: Mutex<Option<Instant>>,
}

/// What the files say.
#[derive(Debug)]
struct Certificates {
    for_clients: Arc<ServerConfig>,
    for_peers: Arc<ServerConfig>,
    to_peers: Arc<ClientConfig>,
    expiry: Expiry,
    files: Files,
}

/// When the certificates expire, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// That of the node.
    pub node_unix_s: u64,
    /// The first of the CA's.
    pub ca_unix_s: u64,
    /// That in `public.pem`, if there is one.
    pub public_unix_s: Option<u64>,
}

/// The files as they were read.
#[derive(Clone, PartialEq, Eq)]
struct Files {
    /// The certificate and those that lead to the CA, their key, and the CA. Key and certificate may be one file.
    certificate: (PathBuf, Vec<u8>),
    key: (PathBuf, Vec<u8>),
    ca: (PathBuf, Vec<u8>),
    public: Option<(PathBuf, Vec<u8>)>,
}

/// Picks the certificate for a client by the name that it asks for.
#[derive(Debug)]
struct ByName {
    node: Arc<dyn ResolvesServerCert>,
    public: Arc<CertifiedKey>,
}

impl ResolvesServerCert for ByName {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        match hello.server_name() {
            Some(host) if host != NODE_NAME && has_name(&self.public.cert[0], host) => Some(Arc::clone(&self.public)),
            _ => self.node.resolve(hello),
        }
    }
}

impl Tls {
    /// Reads the files of a directory: `node.pem` and `ca.pem` as `lockstead cert` makes them, or `tls.crt`, `tls.key` and
    /// `ca.crt`; and `public.pem` if it is there.
    ///
    /// # Errors
    /// What is wrong, and with which file.
    pub fn open(dir: &Path) -> Result<Self, TlsError> {
        let certificates = Files::read(dir)?.parse()?;
        certificates.warn();
        let (dir, in_force) = (dir.to_owned(), Mutex::new(Arc::new(certificates)));
        Ok(Self(Arc::new(Shared { dir, in_force, refused: Mutex::default(), distrust_said: Mutex::default() })))
    }

    /// For calls to the client port of other nodes: how to begin a connection, and the name in their certificates.
    #[must_use]
    pub fn to_nodes(&self) -> (Arc<ClientConfig>, ServerName<'static>) {
        (Arc::clone(&self.in_force().to_peers), name(NODE_NAME))
    }

    /// Whether a certificate of this node is for a host of this name or address.
    #[must_use]
    pub fn has_name(&self, host: &str) -> bool {
        let files = &self.in_force().files;
        let pems = files.public.iter().chain([&files.certificate]);
        pems.flat_map(|(_, pem)| CertificateDer::from_pem_slice(pem))
            .any(|first| has_name(&first, host.trim_matches(['[', ']'])))
    }

    fn in_force(&self) -> Arc<Certificates> {
        Arc::clone(&self.0.in_force.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// When the certificates in force expire.
    #[must_use]
    pub fn expiry(&self) -> Expiry {
        self.in_force().expiry
    }

    /// Whether the files on disk can't be used, so that older ones are in force.
    #[must_use]
    pub fn has_refused_files(&self) -> bool {
        self.0.refused.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    /// Reads the files now, and uses them if they have changed. If they can't be used, the log says why, once.
    pub fn reload(&self) {
        // Held throughout, so that older files never replace newer ones.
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

    /// Reloads the files every few seconds, until it is dropped.
    pub(crate) async fn keep_reading(self) {
        let mut said = SystemTime::now();
        loop {
            sleep(LOOK_EVERY).await;
            self.reload();
            if said.elapsed().is_ok_and(|since| since >= DAY) {
                said = SystemTime::now();
                self.in_force().warn();
            }
        }
    }

    /// Begins a client's connection. A client may have no certificate; with one of another CA it gets no connection.
    ///
    /// # Errors
    /// Why there is none.
    pub async fn accept<S>(&self, stream: S) -> io::Result<(server::TlsStream<S>, Option<Role>)>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let stream = TlsAcceptor::from(Arc::clone(&self.in_force().for_clients)).accept(stream).await?;
        let role = role(stream.get_ref().1.peer_certificates());
        Ok((stream, role))
    }

    /// Begins a connection that another node has dialed.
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

    /// Begins a connection to another node. If its certificate is refused, the log says so: trying again won't help.
    pub(crate) async fn dial_peer<S>(&self, stream: S, at: &str) -> io::Result<tokio_rustls::client::TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let dialed = TlsConnector::from(Arc::clone(&self.in_force().to_peers)).connect(name(NODE_NAME), stream).await;
        let wrong = dialed.as_ref().err().and_then(|error| error.get_ref()?.downcast_ref::<rustls::Error>());
        if let Some(wrong @ rustls::Error::InvalidCertificate(_)) = wrong {
            let mut said = self.0.distrust_said.lock().unwrap_or_else(PoisonError::into_inner);
            if said.is_none_or(|said| said.elapsed() >= SAY_DISTRUST_AGAIN) {
                *said = Some(Instant::now());
                tracing::error!(
                    "the certificate of the node at {at} was refused: {wrong}. Do both nodes belong to one cluster?"
                );
            }
        }
        dialed
    }
}

fn name(of: &'static str) -> ServerName<'static> {
    ServerName::try_from(of).expect("it is a DNS name")
}

fn has_name(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let parsed = ParsedCertificate::try_from(certificate).ok().zip(ServerName::try_from(host).ok());
    parsed.is_some_and(|(certificate, host)| verify_server_name(&certificate, &host).is_ok())
}

fn role(certificates: Option<&[CertificateDer<'_>]>) -> Option<Role> {
    match certificates?.first()? {
        first if has_name(first, NODE_NAME) => Some(Role::Node),
        first if has_name(first, ADMIN_NAME) => Some(Role::Admin),
        _ => None,
    }
}

/// They hold a private key.
impl fmt::Debug for Files {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Files(..)")
    }
}

impl Files {
    fn read(dir: &Path) -> Result<Self, TlsError> {
        let read = |name: &str| {
            let file = dir.join(name);
            fs::read(&file)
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
        let wrong = |file: &Path, why: String| TlsError { file: file.to_owned(), why };
        let (file, bytes) = &self.certificate;
        let chain = certificates(bytes).map_err(|why| wrong(file, why))?;
        let (key_file, bytes) = &self.key;
        let key = private_key(bytes).map_err(|why| wrong(key_file, why))?;
        let (ca_file, bytes) = &self.ca;
        let anchors = certificates(bytes).map_err(|why| wrong(ca_file, why))?;
        let mut roots = RootCertStore::empty();
        for anchor in &anchors {
            roots.add(anchor.clone()).map_err(|error| wrong(ca_file, error.to_string()))?;
        }
        let roots = Arc::new(roots);
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), provider()).build();
        let verifier = verifier.map_err(|error| wrong(ca_file, error.to_string()))?;
        check(&verifier, &chain).map_err(|why| wrong(file, why))?;
        let public = self.public.as_ref().map(|(file, pem)| public(&verifier, pem).map_err(|why| wrong(file, why)));
        let (public, public_unix_s) = public.transpose()?.unzip();
        let expiry = Expiry {
            public_unix_s,
            node_unix_s: expires(&verifier, &chain[0]).map_err(|why| wrong(file, why))?,
            ca_unix_s: anchors
                .iter()
                .map(|anchor| expires(&verifier, anchor))
                .collect::<Result<Vec<_>, _>>()
                .map_err(|why| wrong(ca_file, why))?
                .into_iter()
                .min()
                .unwrap_or(0),
        };
        let configs = configs(&roots, &chain, &key, public).map_err(|error| wrong(key_file, in_words(error)))?;
        let (for_clients, for_peers, to_peers) = configs;
        Ok(Certificates { for_clients, for_peers, to_peers, expiry, files: self.clone() })
    }
}

fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    // The error may quote a line of a private key.
    let found = found.map_err(|_| "it is damaged or incomplete".to_owned())?;
    if found.is_empty() { Err("there is no certificate in it".to_owned()) } else { Ok(found) }
}

fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    PrivateKeyDer::from_pem_slice(pem).map_err(|_| "its private key is missing, damaged or encrypted".to_owned())
}

/// The certificate in `public.pem`, and when it expires. Only clients judge it: an expired one must not stop a node.
fn public(verifier: &WebPkiServerVerifier, pem: &[u8]) -> Result<(CertifiedKey, u64), String> {
    let public = CertifiedKey::from_der(certificates(pem)?, private_key(pem)?, &provider()).map_err(in_words)?;
    let expiry = expires(verifier, &public.cert[0])?;
    Ok((public, expiry))
}

/// Others will accept the certificate of this node now.
fn check(verifier: &WebPkiServerVerifier, chain: &[CertificateDer<'_>]) -> Result<(), String> {
    let accepted = verifier.verify_server_cert(&chain[0], &chain[1..], &name(NODE_NAME), &[], UnixTime::now());
    accepted.map(drop).map_err(in_words)
}

fn in_words(error: rustls::Error) -> String {
    match error {
        rustls::Error::General(why) if why.contains("private key") => {
            "the private key must be RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519".to_owned()
        }
        rustls::Error::InconsistentKeys(_) => "the private key belongs to another certificate".to_owned(),
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "it was not signed by the cluster's CA".to_owned()
        }
        rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => format!("it is not a node's certificate: it lacks the name {NODE_NAME}"),
        rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. }) => {
            format!("it expired on {}", date(not_after.as_secs()))
        }
        rustls::Error::InvalidCertificate(CertificateError::NotValidYetContext { not_before, .. }) => {
            format!("it is not valid before {}: is this machine's clock right?", date(not_before.as_secs()))
        }
        other => other.to_string(),
    }
}

fn date(unix_s: u64) -> String {
    let moment = lockstead_api::rfc3339(lockstead_core::WallTime(unix_s.saturating_mul(1_000)));
    moment.split('T').next().unwrap_or_default().to_owned()
}

/// When the first certificate in a file expires, in seconds since 1970. `ca` has any CA: it is not checked.
///
/// # Errors
/// The file that can't be read.
pub fn expiry_of(file: &Path, ca: &Path) -> Result<u64, TlsError> {
    let wrong = |file: &Path, why: String| TlsError { file: file.to_owned(), why };
    let read = |file: &Path| {
        let bytes = fs::read(file).map_err(|error| wrong(file, error.to_string()))?;
        certificates(&bytes).map_err(|why| wrong(file, why))
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(read(ca)?);
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider()).build();
    let verifier = verifier.map_err(|error| wrong(ca, error.to_string()))?;
    expires(&verifier, &read(file)?[0]).map_err(|why| wrong(file, why))
}

/// When a certificate expires: whoever checks it in the far future is told so.
fn expires(verifier: &WebPkiServerVerifier, certificate: &CertificateDer<'_>) -> Result<u64, String> {
    let then = UnixTime::since_unix_epoch(FAR);
    match verifier.verify_server_cert(certificate, &[], &name(NODE_NAME), &[], then) {
        Err(rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) => {
            Ok(not_after.as_secs())
        }
        Err(error) => Err(error.to_string()),
        Ok(_) => Ok(FAR.as_secs()),
    }
}

/// Its own first choice for the exchange of keys, P-384, costs ten times as much.
#[expect(deprecated, reason = "ring needs no more than a C compiler: see ADR 11")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider { kx_groups: vec![X25519, SECP256R1], ..ring::default_provider() })
}

type Configs = (Arc<ServerConfig>, Arc<ServerConfig>, Arc<ClientConfig>);

fn configs(
    roots: &Arc<RootCertStore>,
    chain: &[CertificateDer<'static>],
    key: &PrivateKeyDer<'static>,
    public: Option<CertifiedKey>,
) -> Result<Configs, rustls::Error> {
    let verifier = || WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider());
    let general = |error: rustls::server::VerifierBuilderError| rustls::Error::General(error.to_string());
    let for_clients = verifier().allow_unauthenticated().build().map_err(general)?;
    let for_peers = verifier().build().map_err(general)?;
    let serve = |verifier| {
        let config = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
        let config = config.with_client_cert_verifier(verifier);
        let mut config = config.with_single_cert(chain.to_vec(), key.clone_key())?;
        // Nobody takes a session up again: who comes back is checked anew.
        config.send_tls13_tickets = 0;
        Ok::<_, rustls::Error>(config)
    };
    let mut for_clients = serve(for_clients)?;
    if let Some(public) = public {
        for_clients.cert_resolver = Arc::new(ByName { node: for_clients.cert_resolver, public: Arc::new(public) });
    }
    for_clients.alpn_protocols = vec![b"http/1.1".to_vec()];
    let to_peers = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    let mut to_peers =
        to_peers.with_root_certificates(Arc::clone(roots)).with_client_auth_cert(chain.to_vec(), key.clone_key())?;
    // A session that is taken up again has the certificates of before.
    to_peers.resumption = Resumption::disabled();
    Ok((Arc::new(for_clients), Arc::new(serve(for_peers)?), Arc::new(to_peers)))
}

impl Certificates {
    /// Says what will go wrong, and what may.
    fn warn(&self) {
        for (key, _) in self.files.public.iter().chain([&self.files.key]) {
            if fs::metadata(key).is_ok_and(|metadata| metadata.permissions().mode() & 0o004 != 0) {
                tracing::warn!("all users of this machine can read the key in {}", key.display());
            }
        }
        let now = UnixTime::now().as_secs();
        if let Some(expiry) = self.expiry.public_unix_s.filter(|expiry| *expiry < now + SAY_BEFORE.as_secs()) {
            tracing::warn!("clients refuse public.pem after {}: get a new one", date(expiry));
        }
        for (whose, expiry) in [("this node", self.expiry.node_unix_s), ("the CA", self.expiry.ca_unix_s)] {
            if expiry < now + SAY_BEFORE.as_secs() {
                tracing::warn!(
                    "the certificate of {whose} expires on {}. Without a new one the cluster stops: see `lockstead cert \
                     renew --help`",
                    date(expiry)
                );
            }
        }
    }
}
