//! Certificates and private keys, read from PEM. Nothing here decides whom to trust.

use std::net::IpAddr;

use lockstead_core::saved_text;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_cert::der::oid::AssociatedOid;
use x509_cert::der::oid::db::rfc5280::ID_KP_SERVER_AUTH;
use x509_cert::der::{AnyRef, Decode as _, DecodeOwned, Tagged as _};
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{ExtendedKeyUsage, SubjectAltName};
use x509_cert::name::Name;
use x509_cert::time::Validity;

/// The fields of an X.509 certificate that nodes and operators look at.
#[derive(Clone, Debug)]
pub struct CertificateInfo {
    /// Its subject, as in `CN=n1`.
    pub subject: String,
    /// The host names and IP addresses among its subject alternative names.
    pub names: Vec<String>,
    /// The first second in which it is valid, since 1970.
    pub not_before_unix_s: u64,
    /// The last second in which it is valid, since 1970.
    pub not_after_unix_s: u64,
    pub(super) issuer: String,
    pub(super) is_for_servers: bool,
}

impl CertificateInfo {
    pub(super) fn parse(der: &CertificateDer<'_>) -> Result<Self, String> {
        Self::decode(der).ok_or_else(|| "a certificate in it is damaged".to_owned())
    }

    /// Decodes only the fields that are needed (RFC 5280, 4.1). `x509_cert::Certificate` refuses certificates that TLS
    /// libraries accept, such as those with a long serial number or with a UUID as the id of an extension.
    fn decode(der: &[u8]) -> Option<Self> {
        let fields: Vec<AnyRef<'_>> = Vec::<AnyRef<'_>>::from_der(der).ok()?.first()?.decode_as().ok()?;
        let (optional, required): (Vec<_>, Vec<_>) =
            fields.into_iter().partition(|field| field.tag().is_context_specific());
        let [_serial, _algorithm, issuer, validity, subject, _key] = required[..] else { return None };
        let validity: Validity = validity.decode_as().ok()?;
        let extensions = optional.last().and_then(|last| Vec::from_der(last.value()).ok()).unwrap_or_default();
        let text = |name: AnyRef<'_>| name.decode_as::<Name>().map_or_default(|name| name.to_string());
        let names = extension::<SubjectAltName>(&extensions).unwrap_or_default();
        let usages = extension::<ExtendedKeyUsage>(&extensions);
        Some(Self {
            subject: text(subject),
            names: names.0.iter().filter_map(host).collect(),
            not_before_unix_s: validity.not_before.to_unix_duration().as_secs(),
            not_after_unix_s: validity.not_after.to_unix_duration().as_secs(),
            issuer: text(issuer),
            is_for_servers: usages.is_none_or(|usages| usages.0.contains(&ID_KP_SERVER_AUTH)),
        })
    }
}

fn extension<T: AssociatedOid + DecodeOwned>(all: &[AnyRef<'_>]) -> Option<T> {
    let found = all.iter().flat_map(|any| any.decode_as::<Extension>()).find(|found| found.extn_id == T::OID)?;
    T::from_der(found.extn_value.as_bytes()).ok()
}

fn host(name: &GeneralName) -> Option<String> {
    match name {
        GeneralName::DnsName(name) => Some(name.to_string()),
        GeneralName::IpAddress(octets) => {
            let v4 = <[u8; 4]>::try_from(octets.as_bytes()).map(IpAddr::from);
            let v6 = <[u8; 16]>::try_from(octets.as_bytes()).map(IpAddr::from);
            Some(v4.or(v6).ok()?.to_string())
        }
        _ => None,
    }
}

/// The certificates in a file: at least one.
pub(super) fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(saved_text::pem(pem)?.as_bytes()).collect();
    // The error may quote a line of a private key.
    let found = found.map_err(|_| "it is damaged or incomplete".to_owned())?;
    if found.is_empty() { Err("there is no certificate in it".to_owned()) } else { Ok(found) }
}

pub(super) fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    PrivateKeyDer::from_pem_slice(saved_text::pem(pem)?.as_bytes())
        .map_err(|_| "its private key is missing, damaged or encrypted".to_owned())
}
