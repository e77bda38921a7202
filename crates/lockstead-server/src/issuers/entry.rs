//! An entry of the issuers file, and the claims that it asks of a JWT.

use std::collections::BTreeMap;
use std::path::PathBuf;

use lockstead_api::{ErrorBody, ErrorCode};
use lockstead_core::KeyName;
use serde::Deserialize;
use serde_json::Value;

/// The claim with a pod's namespace, as a JSON pointer.
const NAMESPACE: &str = "/kubernetes.io/namespace";

/// The settings of one issuer, as the operator wrote them.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IssuerEntry {
    /// The names of its API keys begin with this and a dot.
    pub(super) name: String,
    pub(super) iss: String,
    pub(super) audience: String,
    /// The `https` URL or the file with its signing keys.
    pub(super) jwks: String,
    /// The claim whose value is the rest of the API key's name.
    claim: String,
    /// Claims that must be exactly these strings.
    #[serde(default)]
    require: BTreeMap<String, String>,
    /// The CAs for `jwks`, instead of the system's.
    pub(super) ca_file: Option<PathBuf>,
    /// The bearer token for `jwks`.
    pub(super) token_file: Option<PathBuf>,
}

impl IssuerEntry {
    /// Checks the settings that are not about loading the signing keys.
    pub(super) fn check(&self) -> Result<(), String> {
        if self.name.is_empty() || self.name.contains('.') || self.key_named("x").is_none() {
            return Err("name: allowed: 1 to 62 characters from a-z, 0-9, _ and -".to_owned());
        }
        for (field, value) in [("iss", &self.iss), ("audience", &self.audience)] {
            if value.is_empty() || value.trim() != value {
                return Err(format!("{field}: it is empty, or has a space at its start or end"));
            }
        }
        let is_id = self.claim.ends_with("_id") && !self.claim.contains(char::is_whitespace);
        if !is_id && self.claim != "sub" && self.claim != NAMESPACE {
            return Err(format!(
                "claim: allowed: sub, a name that ends in _id, or {NAMESPACE}. Strangers can choose the values of \
                 most other claims"
            ));
        }
        Ok(())
    }

    /// Checks that a JWT of this issuer has the audience and the required claims.
    pub(super) fn admits(&self, claims: &Value) -> Result<(), ErrorBody> {
        let audiences = claims["aud"].as_array().map_or(std::slice::from_ref(&claims["aud"]), Vec::as_slice);
        if !audiences.iter().any(|audience| *audience == *self.audience) {
            return Err(unauthenticated(format!("the JWT's `aud` lacks the audience {:?}", self.audience)));
        }
        match self.require.iter().find(|(name, value)| string_in(claims, name) != Some(value)) {
            Some((name, _)) => Err(unauthenticated(format!(
                "the JWT's `{name}` is not the string that the issuer {:?} requires",
                self.name
            ))),
            None => Ok(()),
        }
    }

    /// The API key that a JWT stands for. The value is never adapted, because two values could become one name.
    pub(super) fn key_of(&self, claims: &Value) -> Result<KeyName, ErrorBody> {
        let value = string_in(claims, &self.claim).filter(|value| !value.is_empty());
        value.and_then(|value| self.key_named(value)).ok_or_else(|| {
            unauthenticated(format!(
                "the JWT's `{}` makes no name of an API key: it must be a string of up to {} characters from a-z, 0-9, \
                 ., _ and -",
                self.claim,
                63 - self.name.len()
            ))
        })
    }

    fn key_named(&self, value: &str) -> Option<KeyName> {
        KeyName::parse(&format!("{}.{value}", self.name)).ok()
    }
}

/// The value of a claim, by its name or by a JSON pointer.
fn string_in<'a>(claims: &'a Value, name: &str) -> Option<&'a str> {
    let value = if name.starts_with('/') { claims.pointer(name) } else { claims.get(name) };
    value?.as_str()
}

pub(super) fn unauthenticated(why: impl Into<String>) -> ErrorBody {
    ErrorBody::new(ErrorCode::Unauthenticated, why.into())
}
