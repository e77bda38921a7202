//! An issuer's public keys, and the check of a signature with them.

use std::collections::HashMap;

use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, KeyAlgorithm, PublicKeyUse};
use jsonwebtoken::signature::{self, Verifier};
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind, Header, Validation};
use lockstead_api::ErrorBody;
use ring::signature::{ECDSA_P256_SHA256_FIXED, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents, UnparsedPublicKey};
use serde::Deserialize;
use serde_json::Value;

use super::entry::{IssuerEntry, unauthenticated};

/// The `kid` and the algorithm of a signing key.
pub(super) type Signer = (String, Algorithm);

/// The usable keys of a JWK Set (RFC 7517).
#[derive(Debug, PartialEq, Eq)]
pub(super) struct KeySet(HashMap<Signer, Jwk>);

impl KeySet {
    /// Reads a JWK Set. It skips the keys that are damaged, or are not for RS256 or ES256.
    ///
    /// # Errors
    /// Also if no key is left. An issuer that withdraws a key lists its successor, so that is an outage.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Document {
            keys: Vec<Value>,
        }
        // The parser's own message may quote the text, which could be a secret if the wrong file was named.
        let document: Document = serde_json::from_str(text)
            .map_err(|error| format!("it is not JSON with a list `keys` (line {})", error.line()))?;
        let keys = document.keys.into_iter().filter_map(|key| Jwk::deserialize(key).ok());
        let usable: HashMap<_, _> = keys.filter_map(|key| Some((signer_with(&key)?, key))).collect();
        if usable.is_empty() {
            return Err("it has no key with a `kid` for RS256 or ES256".to_owned());
        }
        Ok(Self(usable))
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn has(&self, signer: &Signer) -> bool {
        self.0.contains_key(signer)
    }

    /// The claims of a JWT, if `signer` has signed it for this entry. The caller checks the times, by the cluster's clock.
    pub(super) fn verify(&self, jwt: &str, signer: &Signer, entry: &IssuerEntry) -> Result<Value, ErrorBody> {
        let mut validation = Validation::new(signer.1);
        validation.set_issuer(&[&entry.iss]);
        validation.set_audience(&[&entry.audience]);
        // Otherwise a JWT passes without them.
        validation.set_required_spec_claims(&["iss", "aud", "exp"]);
        validation.validate_exp = false;
        let key = self.0.get(signer).map_or(Err(ErrorKind::InvalidSignature.into()), DecodingKey::from_jwk);
        let verified = key.and_then(|key| jsonwebtoken::decode(jwt, &key, &validation));
        verified.map(|verified| verified.claims).map_err(|error| match error.kind() {
            ErrorKind::InvalidSignature => unauthenticated("the JWT's signature is wrong"),
            ErrorKind::MissingRequiredClaim(name) => unauthenticated(format!("the JWT has no valid `{name}`")),
            _ => unauthenticated("the JWT is damaged, or needs an extension that this node doesn't have"),
        })
    }
}

/// The key that has signed a JWT, according to its header.
pub(super) fn signer_of(header: &Header) -> Result<Signer, ErrorBody> {
    if !matches!(header.alg, Algorithm::RS256 | Algorithm::ES256) {
        return Err(unauthenticated("the JWT is not signed with RS256 or ES256"));
    }
    let id = header.kid.clone().ok_or_else(|| unauthenticated("the JWT's header has no `kid`"))?;
    Ok((id, header.alg))
}

/// `None` if the key is not usable.
fn signer_with(key: &Jwk) -> Option<Signer> {
    let algorithm = match (&key.algorithm, key.common.key_algorithm) {
        (AlgorithmParameters::RSA(_), None | Some(KeyAlgorithm::RS256)) => Algorithm::RS256,
        (AlgorithmParameters::EllipticCurve(point), None | Some(KeyAlgorithm::ES256))
            if point.curve == EllipticCurve::P256 =>
        {
            Algorithm::ES256
        }
        _ => return None,
    };
    let is_for_signatures = matches!(key.common.public_key_use, None | Some(PublicKeyUse::Signature));
    DecodingKey::from_jwk(key).ok().filter(|_| is_for_signatures)?;
    Some((key.common.key_id.clone()?, algorithm))
}

/// Has `jsonwebtoken` check signatures with `ring`, which TLS uses too.
pub(super) fn use_ring() {
    static RING: CryptoProvider = CryptoProvider {
        signer_factory: |_, _| Err(ErrorKind::InvalidAlgorithm.into()),
        verifier_factory: |algorithm, key| Ok(Box::new(RingVerifier(*algorithm, key.clone()))),
        key_utils: KeyUtils::new_unimplemented(),
    };
    let _installed_before = RING.install_default();
}

struct RingVerifier(Algorithm, DecodingKey);

impl JwtVerifier for RingVerifier {
    fn algorithm(&self) -> Algorithm {
        self.0
    }
}

impl Verifier<Vec<u8>> for RingVerifier {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> Result<(), signature::Error> {
        let verified = match (self.0, self.1.kind()) {
            (Algorithm::RS256, DecodingKeyKind::RsaModulusExponent { n, e }) => {
                let [n, e] = [n, e].map(|number| without_leading_zeros(number));
                RsaPublicKeyComponents { n, e }.verify(&RSA_PKCS1_2048_8192_SHA256, message, signature)
            }
            (Algorithm::ES256, DecodingKeyKind::SecretOrDer(point)) => {
                UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point).verify(message, signature)
            }
            _ => return Err(signature::Error::new()),
        };
        verified.map_err(|_| signature::Error::new())
    }
}

/// Issuers in Java often write a sign byte before the modulus (RFC 7518, section 6.3.1.1), and `ring` refuses that.
fn without_leading_zeros(number: &[u8]) -> &[u8] {
    &number[number.iter().take_while(|byte| **byte == 0).count()..]
}
