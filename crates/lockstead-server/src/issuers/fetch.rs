//! One HTTPS request for a small document of an issuer.

use std::error::Error;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use http_body_util::{BodyExt as _, Empty, LengthLimitError, Limited};
use hyper::header::{AUTHORIZATION, USER_AGENT};
use hyper::{Request, StatusCode, Uri};
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use lockstead_core::saved_text;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// The limit for a whole request, from the name's lookup to the end of the response.
pub(super) const TIME_MAX: Duration = Duration::from_secs(5);
/// The largest document.
pub(super) const BYTES_MAX: usize = 1 << 20;

/// Gets the text at an `https` URL, within 5 s and 1 MiB. It follows no redirect, so `bearer` goes nowhere else. Without
/// `ca_file`, it trusts the system's CAs.
///
/// # Errors
/// The cause, for people to read. It has neither the URL nor `bearer` nor a part of the response.
pub async fn fetch(url: &str, bearer: Option<&str>, ca_file: Option<&Path>) -> Result<String, String> {
    match timeout(TIME_MAX, get(url, bearer, ca_file)).await {
        Ok(Ok(body)) => Ok(saved_text::decode(&body)),
        Ok(Err(error)) => Err(with_causes(&*error)),
        Err(_) => Err(format!("no response within {TIME_MAX:?}")),
    }
}

async fn get(url: &str, bearer: Option<&str>, ca_file: Option<&Path>) -> Result<Bytes, Box<dyn Error + Send + Sync>> {
    if !is_https(url) {
        return Err("the URL is not an https:// URL".into());
    }
    let ca_file = ca_file.map(Path::to_owned);
    let roots = spawn_blocking(move || roots(ca_file.as_deref())).await??;
    #[expect(deprecated, reason = "see ADR 11")]
    let tls = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let tls = tls.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth();
    let connector = HttpsConnectorBuilder::new().with_tls_config(tls).https_only().enable_http1().build();
    // Send no `accept`: Kubernetes refuses `application/json` for its signing keys.
    let mut request = Request::get(url).header(USER_AGENT, concat!("lockstead/", env!("CARGO_PKG_VERSION")));
    if let Some(bearer) = bearer {
        request = request.header(AUTHORIZATION, format!("Bearer {bearer}"));
    }
    let client = Client::builder(TokioExecutor::new()).pool_max_idle_per_host(0).build(connector);
    let response = client.request(request.body(Empty::<Bytes>::new())?).await?;
    if response.status() != StatusCode::OK {
        return Err(format!("the response is HTTP {}", response.status()).into());
    }
    match Limited::new(response.into_body(), BYTES_MAX).collect().await {
        Err(error) if error.is::<LengthLimitError>() => Err("the response is larger than 1 MiB".into()),
        body => Ok(body?.to_bytes()),
    }
}

pub(super) fn is_https(url: &str) -> bool {
    url.parse::<Uri>().is_ok_and(|url| url.scheme_str() == Some("https"))
}

/// The CAs in a file, or those of the system.
pub(super) fn roots(ca_file: Option<&Path>) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    let Some(file) = ca_file else {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        let why = "this system trusts no CA: install the package ca-certificates";
        return if roots.is_empty() { Err(why.to_owned()) } else { Ok(roots) };
    };
    let in_file = |why: &str| format!("{}: {why}", file.display());
    let bytes = File::open(file).and_then(saved_text::read_pem).map_err(|error| in_file(&error.to_string()))?;
    let pem = saved_text::pem(&bytes).map_err(in_file)?;
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten());
    if roots.is_empty() { Err(in_file("there is no certificate in it")) } else { Ok(roots) }
}

fn with_causes(error: &(dyn Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| (*error).source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
