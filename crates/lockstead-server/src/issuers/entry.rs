//! An entry of the issuers file, and the claims that it asks of a JWT.

use std::collections::BTreeMap;
use std::path::PathBuf;

use lockstead_api::{ErrorBody, ErrorCode};
use lockstead_core::KeyName;
use serde::Deserialize;
use serde_json::Value;

/// The claim with a pod's namespace, as a JSON pointer.
const NAMESPACE: &str = "/kubernetes.io/namespace";
/// All customers of GitLab's own service share this issuer.
const GITLAB: &str = "https://gitlab.com";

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
        match self.claims_of_owner() {
            Some(owners @ [owner, _]) if owners.iter().all(|owner| self.required(owner).is_none()) => Err(format!(
                "claim: a job of another organisation can have the same {}. Add your {owner} to `require`, or choose \
                 another claim",
                self.claim
            )),
            _ => Ok(()),
        }
    }

    /// The claims that say whose job it is, if `claim` doesn't. Each organisation on GitHub sets its custom properties
    /// itself. A user can start a job in a stranger's project, and strangers share runners.
    fn claims_of_owner(&self) -> Option<[&str; 2]> {
        let claim = without_slash(&self.claim);
        if claim.starts_with("repo_property_") || claim == "actor_id" {
            return Some(["repository_owner_id", "repository_id"]);
        }
        (self.iss == GITLAB && matches!(claim, "user_id" | "runner_id")).then_some(["namespace_id", "project_id"])
    }

    /// Checks that this entry counts beside an earlier one.
    pub(super) fn check_after(&self, earlier: &Self) -> Result<(), String> {
        if self.name == earlier.name {
            return Err("another entry has this name".to_owned());
        }
        let requires_no_less = earlier.require.iter().all(|(name, value)| self.required(name) == Some(value));
        if self.iss == earlier.iss && self.audience == earlier.audience && requires_no_less {
            return Err(format!(
                "it would never be used, because the earlier entry {:?} matches all of its JWTs. If these are two \
                 clusters, give each its own audience. Otherwise put the entry that requires more first",
                earlier.name
            ));
        }
        Ok(())
    }

    /// The value that a claim must have.
    fn required(&self, claim: &str) -> Option<&String> {
        self.require.iter().find_map(|(name, value)| (without_slash(name) == without_slash(claim)).then_some(value))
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

/// The pointer `/ref` names the same claim as `ref`.
fn without_slash(claim: &str) -> &str {
    claim.strip_prefix('/').filter(|name| !name.contains('/')).unwrap_or(claim)
}

/// The value of a claim, by its name or by a JSON pointer.
fn string_in<'a>(claims: &'a Value, name: &str) -> Option<&'a str> {
    let value = if name.starts_with('/') { claims.pointer(name) } else { claims.get(name) };
    value?.as_str()
}

pub(super) fn unauthenticated(why: impl Into<String>) -> ErrorBody {
    ErrorBody::new(ErrorCode::Unauthenticated, why.into())
}

/// The response of a node that can't tell whether a JWT is good.
pub(super) fn undecided(why: impl Into<String>) -> ErrorBody {
    ErrorBody::new(ErrorCode::CatchingUp, why.into()).retry_after_ms(1_000)
}
