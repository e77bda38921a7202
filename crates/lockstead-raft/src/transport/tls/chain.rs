//! Certificate chains, checked as the other end of a connection will check them.

use std::ops::Range;
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::{self, kx_group};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{VerifierBuilderError, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, RootCertStore};

use super::x509::CertificateInfo;

/// The name in the certificate of each node.
pub const NODE_NAME: &str = "peer.lockstead";

/// A private key, its certificate, and after it those that may lead to a CA.
#[derive(Debug)]
pub(super) struct Chain {
    pub(super) certified: Arc<CertifiedKey>,
    leaf: CertificateInfo,
    others: Vec<CertificateInfo>,
}

impl Chain {
    /// The certificates may come in any order: the key tells which is the leaf.
    pub(super) fn new(mut all: Vec<CertificateDer<'static>>, key: &PrivateKeyDer<'static>) -> Result<Self, String> {
        let certify = |chain| CertifiedKey::from_der(chain, key.clone_key(), &provider());
        let leaf = all.iter().position(|one| certify(vec![one.clone()]).is_ok()).unwrap_or(0);
        all[..=leaf].rotate_right(1);
        let leaf = CertificateInfo::parse(&all[0])?;
        let others = all[1..].iter().flat_map(CertificateInfo::parse).collect();
        Ok(Self { certified: Arc::new(certify(all).map_err(in_words)?), leaf, others })
    }

    /// Checks that nodes that dial this one accept it. Returns until when they will, in seconds since 1970.
    pub(super) fn check_as_server(&self, roots: &Arc<RootCertStore>, now_unix_s: u64) -> Result<u64, String> {
        self.verify(roots, now_unix_s).map_err(|error| self.blame(error))?;
        // A file may have certificates that the path to the CA can do without.
        let ends = self.others.iter().map(|other| other.not_after_unix_s);
        let needed = ends.filter(|end| *end >= now_unix_s && self.verify(roots, end + 1).is_err());
        Ok(needed.fold(self.leaf.not_after_unix_s, u64::min))
    }

    /// Checks that nodes that this one dials accept it.
    pub(super) fn check_as_client(&self, roots: &Arc<RootCertStore>, now_unix_s: u64) -> Result<(), String> {
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider()).build();
        let (verifier, all) = (verifier.map_err(|error| error.to_string())?, &self.certified.cert);
        verifier.verify_client_cert(&all[0], &all[1..], at(now_unix_s)).map(drop).map_err(in_words)
    }

    /// Whether this CA alone is enough to accept it.
    pub(super) fn leads_to(&self, ca: &CertificateDer<'static>, now_unix_s: u64) -> bool {
        roots(slice::from_ref(ca)).is_ok_and(|roots| self.verify(&roots, now_unix_s).is_ok())
    }

    /// When a chain of a public CA expires. Only the leaf and its issuer count: above those, clients may know other paths.
    pub(super) fn public_expiry_unix_s(&self) -> u64 {
        let issuers = self.others.iter().filter(|other| other.subject == self.leaf.issuer);
        issuers.map(|issuer| issuer.not_after_unix_s).max().unwrap_or(u64::MAX).min(self.leaf.not_after_unix_s)
    }

    /// The lifetime of the certificate that ends the chain's validity at `end_unix_s`.
    pub(super) fn lifetime_until(&self, end_unix_s: u64) -> Range<u64> {
        let ending = self.others.iter().find(|other| other.not_after_unix_s == end_unix_s).unwrap_or(&self.leaf);
        ending.not_before_unix_s..end_unix_s
    }

    /// Why all clients refuse a chain of a public CA, apart from its expiry.
    pub(super) fn public_flaw(&self, now_unix_s: u64) -> Option<String> {
        if !self.leaf.is_for_servers {
            return Some("it lacks the extended key usage serverAuth".to_owned());
        }
        out_of_date(&self.leaf, now_unix_s).filter(|_| now_unix_s < self.leaf.not_before_unix_s)
    }

    fn verify(&self, roots: &Arc<RootCertStore>, unix_s: u64) -> Result<(), rustls::Error> {
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::clone(roots), provider()).build();
        let (verifier, all) = (verifier.map_err(|error| general(&error))?, &self.certified.cert);
        verifier.verify_server_cert(&all[0], &all[1..], &node_name(), &[], at(unix_s)).map(drop)
    }

    /// The verifier does not say which certificate of the chain it means.
    fn blame(&self, error: rustls::Error) -> String {
        let mut all = [&self.leaf].into_iter().chain(&self.others).enumerate();
        let culprit = match &error {
            rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. }) => {
                all.find(|(_, one)| one.not_after_unix_s == not_after.as_secs())
            }
            rustls::Error::InvalidCertificate(CertificateError::NotValidYetContext { not_before, .. }) => {
                all.find(|(_, one)| one.not_before_unix_s == not_before.as_secs())
            }
            _ => None,
        };
        match culprit {
            Some((1.., one)) => format!("the intermediate certificate {}: {}", one.subject, in_words(error)),
            _ => in_words(error),
        }
    }
}

pub(super) fn roots(cas: &[CertificateDer<'static>]) -> Result<Arc<RootCertStore>, String> {
    let mut roots = RootCertStore::empty();
    cas.iter().try_for_each(|ca| roots.add(ca.clone())).map_err(in_words)?;
    Ok(Arc::new(roots))
}

/// Why a certificate is not valid at this time.
pub(super) fn out_of_date(certificate: &CertificateInfo, unix_s: u64) -> Option<String> {
    let (not_before, not_after) = (at(certificate.not_before_unix_s), at(certificate.not_after_unix_s));
    let error = match at(unix_s) {
        time if time < not_before => CertificateError::NotValidYetContext { time, not_before },
        time if time > not_after => CertificateError::ExpiredContext { time, not_after },
        _ => return None,
    };
    Some(in_words(error.into()))
}

fn at(unix_s: u64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(unix_s))
}

pub(super) fn node_name() -> ServerName<'static> {
    ServerName::try_from(NODE_NAME).expect("it is a DNS name")
}

pub(super) fn general(error: &VerifierBuilderError) -> rustls::Error {
    rustls::Error::General(error.to_string())
}

pub(super) fn in_words(error: rustls::Error) -> String {
    match error {
        rustls::Error::General(why) if why.contains("private key") => {
            "the private key must be RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519".to_owned()
        }
        rustls::Error::InconsistentKeys(_) => "the private key belongs to another certificate".to_owned(),
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "it was not signed by the cluster's CA, or an intermediate certificate is missing".to_owned()
        }
        rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => format!("it is not a node's certificate: it lacks the subject alternative name {NODE_NAME}"),
        rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. }) => {
            format!("it expired on {}", date(not_after.as_secs()))
        }
        rustls::Error::InvalidCertificate(CertificateError::NotValidYetContext { not_before, .. }) => {
            format!("it is not valid before {}: is this machine's clock right?", date(not_before.as_secs()))
        }
        rustls::Error::InvalidCertificate(CertificateError::InvalidPurposeContext { required, .. }) => format!(
            "it or its chain does not allow {required}: a node needs the extended key usages serverAuth and clientAuth"
        ),
        rustls::Error::InvalidCertificate(CertificateError::UnsupportedSignatureAlgorithmContext { .. }) => {
            "it or its chain has an unsupported signature, such as one with SHA-1 or P-521".to_owned()
        }
        other => other.to_string(),
    }
}

pub(super) fn date(unix_s: u64) -> String {
    let moment = lockstead_api::rfc3339(lockstead_core::WallTime(unix_s.saturating_mul(1_000)));
    moment.split('T').next().unwrap_or_default().to_owned()
}

/// Its own first choice for the exchange of keys, P-384, costs ten times as much.
#[expect(deprecated, reason = "see ADR 11")]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider { kx_groups: vec![kx_group::X25519, kx_group::SECP256R1], ..ring::default_provider() })
}
