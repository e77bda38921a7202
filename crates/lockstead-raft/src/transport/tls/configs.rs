//! The configurations of rustls for a node's two ports, and for its calls to other nodes.

use std::sync::Arc;

use rustls::client::{Resumption, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::{
    ClientHello, NoServerSessionStorage, ParsedCertificate, ResolvesServerCert, WebPkiClientVerifier,
};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion};

use super::chain::{Chain, NODE_NAME, general, provider};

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

type Configs = (Arc<ServerConfig>, Arc<ServerConfig>, Arc<ClientConfig>);

pub(super) fn configs(
    roots: &Arc<RootCertStore>,
    node: &Chain,
    public: Option<&Chain>,
) -> Result<Configs, rustls::Error> {
    let own = Arc::new(SingleCertAndKey::from(Arc::clone(&node.certified)));
    let verifier = || WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider());
    let for_clients = verifier().allow_unauthenticated().build().map_err(|error| general(&error))?;
    let for_peers = verifier().build().map_err(|error| general(&error))?;
    let serve = |verifier, versions: &[&'static SupportedProtocolVersion]| {
        let config = ServerConfig::builder_with_provider(provider()).with_protocol_versions(versions)?;
        let mut config = config.with_client_cert_verifier(verifier).with_cert_resolver(own.clone());
        // No session is resumed, so that the certificate of each new connection is checked.
        config.send_tls13_tickets = 0;
        config.session_storage = Arc::new(NoServerSessionStorage {});
        Ok::<_, rustls::Error>(config)
    };
    // Many proxies and health checks speak TLS 1.2 at most.
    let (mut for_clients, for_peers) = (serve(for_clients, &[&TLS13, &TLS12])?, serve(for_peers, &[&TLS13])?);
    if let Some(public) = public {
        for_clients.cert_resolver = Arc::new(ByName { node: own.clone(), public: Arc::clone(&public.certified) });
    }
    for_clients.alpn_protocols = vec![b"http/1.1".to_vec()];
    let to_peers = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?;
    let mut to_peers = to_peers.with_root_certificates(Arc::clone(roots)).with_client_cert_resolver(own);
    // A resumed session would keep the old certificates.
    to_peers.resumption = Resumption::disabled();
    Ok((Arc::new(for_clients), Arc::new(for_peers), Arc::new(to_peers)))
}

pub(super) fn has_name(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let parsed = ParsedCertificate::try_from(certificate).ok().zip(ServerName::try_from(host).ok());
    parsed.is_some_and(|(certificate, host)| verify_server_name(&certificate, &host).is_ok())
}
