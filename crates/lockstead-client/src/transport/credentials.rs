//! How clients and nodes prove who they are.

use std::fmt;
use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use hyper::header::HeaderValue;
use lockstead_api::{JWT_BYTES_MAX, JWT_PREFIX, KEY_PREFIX, Secret, without_jwts};
use lockstead_core::saved_text;
use rustls::client::{WantsClientCert, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::{self, kx_group};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{ConfigBuilder, RootCertStore};
use rustls_native_certs::load_native_certs;

use crate::platform::endpoint::{Endpoint, EndpointError};
use crate::route::Leaders;

/// No key file is longer. Beside a JWT, it has room for a BOM, quotes and a line end.
const KEY_BYTES_MAX: u64 = JWT_BYTES_MAX as u64 + 64;
/// The names that give a certificate rights: those of the administrator and of nodes.
const ROLE_NAMES: [&str; 2] = ["admin.lockstead", "peer.lockstead"];

/// What a client needs for nodes that speak TLS: the CA that signed their certificates, and a key or a certificate of its
/// own. The default is for nodes that speak plain HTTP.
#[derive(Clone, Default)]
pub struct Credentials {
    pub(crate) tls: Option<Arc<rustls::ClientConfig>>,
    /// Anybody can get a certificate that the system's CAs have signed. Then a client asks no address that it was not
    /// given.
    pub(crate) leaders: Leaders,
    /// The name that the certificate of each node has to bear, if not the one in its address.
    pub(crate) node_name: Option<ServerName<'static>>,
    pub(crate) key: Option<Arc<KeyInUse>>,
}

/// The key of a program.
#[derive(Clone, Debug)]
pub enum Key {
    /// The key itself.
    Secret(Secret),
    /// The file that it is in. It is read again when the key is refused, so a key can be changed while the program runs.
    File(PathBuf),
}

/// The header that shows a key, and the file that it came from.
#[derive(Debug)]
pub(crate) struct KeyInUse {
    header: Mutex<HeaderValue>,
    file: Option<PathBuf>,
}

impl KeyInUse {
    fn new(key: Key) -> Result<Self, EndpointError> {
        let (header, file) = match key {
            Key::Secret(secret) => (header(secret.as_str().as_bytes(), "LOCKSTEAD_KEY")?, None),
            Key::File(file) => (read_key(&file)?, Some(file)),
        };
        Ok(Self { header: Mutex::new(header), file })
    }

    pub(crate) fn header(&self) -> HeaderValue {
        self.header.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Reads the file again; whether there is another key in it than the one that was `refused`.
    pub(crate) fn has_changed(&self, refused: &HeaderValue) -> bool {
        let Some(Ok(header)) = self.file.as_deref().map(read_key) else { return false };
        let has_changed = header != *refused;
        *self.header.lock().unwrap_or_else(PoisonError::into_inner) = header;
        has_changed
    }
}

impl Credentials {
    /// Those for these nodes. `ca` is the file with the certificates of one or more CAs, in place of those that the system
    /// trusts; `certificate` has a certificate and its private key, as `admin.pem`.
    ///
    /// # Errors
    /// The file that can't be used, or a node that would get a key without TLS.
    pub fn read(
        nodes: &[Endpoint],
        ca: Option<&Path>,
        certificate: Option<&Path>,
        key: Option<Key>,
    ) -> Result<Self, EndpointError> {
        if let Some(plain) = nodes.iter().find(|node| !node.is_tls()) {
            let why = match nodes.iter().any(Endpoint::is_tls) {
                true => "either all addresses are https://, or none",
                false if key.is_some() || certificate.is_some() => {
                    "keys and certificates are for https:// addresses only: see LOCKSTEAD_KEY and LOCKSTEAD_CERT"
                }
                false => return Ok(Self::default()),
            };
            return Err(EndpointError { text: plain.to_string(), why: why.to_owned() });
        }
        let mut roots = RootCertStore::empty();
        match ca {
            Some(ca) => {
                for certificate in certificates(ca, &read_pem(ca)?)? {
                    roots.add(certificate).map_err(|error| unusable(ca, error))?;
                }
            }
            // Those that can't be read are left out.
            None => drop(roots.add_parsable_certificates(load_native_certs().certs)),
        }
        let config = tls(roots);
        let tls = match certificate {
            None => config.with_no_client_auth(),
            Some(file) => {
                let (chain, private) = own_chain(file, config.crypto_provider())?;
                if key.is_none() && !has_role(&chain[0]) {
                    tracing::warn!(
                        "{} gives no rights: it lacks the subject alternative name admin.lockstead. A common name \
                         (CN) does not count",
                        file.display()
                    );
                }
                config.with_client_auth_cert(chain, private).map_err(|error| unusable(file, error))?
            }
        };
        let key = key.map(KeyInUse::new).transpose()?.map(Arc::new);
        let leaders = if ca.is_some() { Leaders::Any } else { Leaders::OnlyGiven };
        Ok(Self { tls: Some(Arc::new(tls)), leaders, node_name: None, key })
    }

    /// As the environment says: the file of the CA in `LOCKSTEAD_CA`, the key in `LOCKSTEAD_KEY` or in the file
    /// `LOCKSTEAD_KEY_FILE`. If both are set, the file is ignored. An empty variable counts as unset.
    ///
    /// # Errors
    /// As [`Credentials::read`].
    pub fn from_env(nodes: &[Endpoint]) -> Result<Self, EndpointError> {
        let value_of = |variable| std::env::var_os(variable).filter(|value| !value.is_empty());
        let key = value_of("LOCKSTEAD_KEY").map(|key| Key::Secret(Secret::from(&*key.to_string_lossy())));
        let mut file = value_of("LOCKSTEAD_KEY_FILE").map(PathBuf::from);
        if !nodes.iter().any(Endpoint::is_tls) && file.take().is_some() {
            tracing::warn!("LOCKSTEAD_KEY_FILE is ignored: keys are for https:// addresses only");
        }
        Self::read(nodes, value_of("LOCKSTEAD_CA").as_deref().map(Path::new), None, key.or(file.map(Key::File)))
    }

    /// Replaces the key, also in all clones. The command line does so with the JWTs of GitHub.
    #[doc(hidden)]
    pub fn replace_key(&self, new: &Secret) -> Result<(), EndpointError> {
        let header = header(new.as_str().as_bytes(), "the new key")?;
        self.key.iter().for_each(|key| *key.header.lock().unwrap_or_else(PoisonError::into_inner) = header.clone());
        Ok(())
    }

    /// A copy that has another key.
    #[doc(hidden)]
    pub fn with_key(&self, other: &Secret) -> Result<Self, EndpointError> {
        let key = KeyInUse::new(Key::Secret(other.clone()))?;
        Ok(Self { key: Some(Arc::new(key)), ..self.clone() })
    }

    /// Those of a node. The certificates of all nodes bear this name, whatever their addresses are.
    #[must_use]
    pub fn of_a_node(tls: Arc<rustls::ClientConfig>, node_name: ServerName<'static>) -> Self {
        Self { tls: Some(tls), node_name: Some(node_name), ..Self::default() }
    }
}

/// Nothing secret.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("tls", &self.tls.is_some()).field("key", &self.key).finish_non_exhaustive()
    }
}

/// The path may be wrong and lead to a disk, so this reads only a little.
fn read_key(file: &Path) -> Result<HeaderValue, EndpointError> {
    let mut text = Vec::new();
    let read = fs::File::open(file).and_then(|file| file.take(KEY_BYTES_MAX + 1).read_to_end(&mut text));
    if read.map_err(|error| unusable(file, error))? as u64 > KEY_BYTES_MAX {
        return Err(unusable(file, format!("no key is longer than {JWT_BYTES_MAX} bytes")));
    }
    header(&text, &file.display().to_string())
}

/// Files and variables often end with a line break.
fn header(key: &[u8], source: &str) -> Result<HeaderValue, EndpointError> {
    let key = saved_text::decode(key);
    let key =
        Some(saved_text::unquoted(&key)).filter(|key| is_key(key) && key.bytes().all(|byte| byte.is_ascii_graphic()));
    let header = key.and_then(|key| HeaderValue::try_from(format!("Bearer {key}")).ok());
    let why = || {
        format!(
            "a key begins with {KEY_PREFIX}, or with {JWT_PREFIX} if it is a JWT, and has no spaces or special letters. \
             Its file must be UTF-8"
        )
    };
    let mut header = header.ok_or_else(|| EndpointError { text: source.to_owned(), why: why() })?;
    header.set_sensitive(true);
    Ok(header)
}

fn is_key(text: &str) -> bool {
    text.starts_with(KEY_PREFIX) || text.starts_with(JWT_PREFIX)
}

/// What trusts these CAs. Its keys are exchanged as nodes like it, without a question back.
#[expect(deprecated, reason = "see ADR 11")]
pub(crate) fn tls(roots: RootCertStore) -> ConfigBuilder<rustls::ClientConfig, WantsClientCert> {
    let provider =
        CryptoProvider { kx_groups: vec![kx_group::X25519, kx_group::SECP256R1], ..ring::default_provider() };
    let config = rustls::ClientConfig::builder_with_provider(Arc::new(provider));
    let config = config.with_protocol_versions(&[&TLS13]).expect("the provider has the ciphers of TLS 1.3");
    config.with_root_certificates(roots)
}

fn read_pem(file: &Path) -> Result<String, EndpointError> {
    let bytes = fs::File::open(file).and_then(saved_text::read_pem).map_err(|error| unusable(file, error))?;
    saved_text::pem(&bytes).map_err(|why| unusable(file, why))
}

/// The certificates and the private key in a file. The key's certificate comes first, wherever it is in the file.
fn own_chain(
    file: &Path,
    provider: &CryptoProvider,
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), EndpointError> {
    let pem = read_pem(file)?;
    let mut chain = certificates(file, &pem)?;
    let key = PrivateKeyDer::from_pem_slice(pem.as_bytes())
        .map_err(|_| unusable(file, "its private key is missing, damaged or encrypted"))?;
    let leaf =
        chain.iter().position(|one| CertifiedKey::from_der(vec![one.clone()], key.clone_key(), provider).is_ok());
    chain[..=leaf.unwrap_or(0)].rotate_right(1);
    Ok((chain, key))
}

fn has_role(certificate: &CertificateDer<'_>) -> bool {
    let mut names = ROLE_NAMES.into_iter().flat_map(ServerName::try_from);
    ParsedCertificate::try_from(certificate)
        .is_ok_and(|parsed| names.any(|name| verify_server_name(&parsed, &name).is_ok()))
}

fn certificates(file: &Path, pem: &str) -> Result<Vec<CertificateDer<'static>>, EndpointError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    // The error may quote a line of a private key.
    let found = found.map_err(|_| unusable(file, "it is damaged or incomplete"))?;
    if found.is_empty() { Err(unusable(file, "there is no certificate in it")) } else { Ok(found) }
}

/// Never repeats a secret that was given in place of its file's name.
fn unusable(file: &Path, why: impl fmt::Display) -> EndpointError {
    let text = file.display().to_string();
    let is_padding = |letter: char| letter.is_whitespace() || matches!(letter, '"' | '\'' | '\u{feff}');
    if is_key(text.trim_start_matches(is_padding)) || without_jwts(&text) != text || text.contains("PRIVATE KEY") {
        return EndpointError {
            text: "(a secret)".to_owned(),
            why: "give the name of a file, not its content".to_owned(),
        };
    }
    EndpointError { text, why: why.to_string() }
}
