use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as P256, EcdsaKeyPair, KeyPair as _};
use serde_json::json;
use tokio::time::advance;

use super::*;

/// A JWT that OpenSSL has signed, and the modulus of its key. `ring` makes no RSA keys.
const RS256_JWT: &str = "\
    eyJhbGciOiJSUzI1NiIsImtpZCI6InJzYSJ9.eyJpc3MiOiJodHRwczovL2dpdC5leGFtcGxlIiwiYXVkIjoibG9ja3MiLCJleHA\
    iOjIwMDAsInByb2plY3RfaWQiOiI0NzExIiwicmVmX3Byb3RlY3RlZCI6InRydWUifQ.jyzcfXkVVibKPVNJHgwr-XIzbOjf-yFS\
    fCNipAwFxLPBpMoxQb8X5DFx9oJebWBiZFxf6Q50GLJhDHVws6PXP1DpO6KEjWxPqtszegp_R4m0_YXa4CBH0T9WbeydC1fgVonE\
    pxUvd5YsjITn7UtnJuM6OTjQJ3Xgg9MHJ30FYHZG4VZYAk8M3DzzJBDA1bBRVgPFRnPOo-XD7-spHYZg8g8RRpP__g2cxggAnLgx\
    nlHohz1bPDzK9uMYXikf7cz9QVyxHWEhcds6TWCvbC33EzuSBNTNmBkD2lBCYIRgA11Mo-G7Tsj3siSXvLGFgrmMt-mo9KpGogoA\
    evg5s_9nJA";
const RS256_MODULUS: &str = "\
    nmCh2JSgkyMwjBJktDFKKbYVUyX3j1TekmsLcLIAwKPcOCtZUiItLyIYqZPckhziDD2sDmakfBFVhV9M8PstV-Q4dSS7gO_lAi67\
    WBnP9G9bJ-NNjgbUC9SzKTGIxJPOXbrnEWVS6P7GleP9GD2Cv_ogyO1GBX-hb0fF3BhHmI_TCgm4jPRuXPVnZHM9dLSfQs4j9CZ7\
    -_rdyWnKH08Life0Kby7br-50LIMmRAlCj36YTV59s7lkAf4dnpGPMmNG-hO4gi6Cpp5q3ZLPHrAnNXAZs3qaWw5VW5nBBFqJJvj\
    yH7F_X1Jwn6nyA83lotI0b9MeJtnJHiPo5P1Zicz_w";

const NOW: WallTime = WallTime(1_000_000);

/// A signing key for ES256.
struct Signer {
    id: &'static str,
    pair: EcdsaKeyPair,
}

impl Signer {
    fn new(id: &'static str) -> Self {
        let random = SystemRandom::new();
        let private = EcdsaKeyPair::generate_pkcs8(&P256, &random).unwrap();
        Self { id, pair: EcdsaKeyPair::from_pkcs8(&P256, private.as_ref(), &random).unwrap() }
    }

    fn jwk(&self) -> Value {
        let (x, y) = self.pair.public_key().as_ref()[1..].split_at(32);
        json!({"kty": "EC", "crv": "P-256", "kid": self.id, "x": BASE64.encode(x), "y": BASE64.encode(y)})
    }

    /// A valid JWT, but for these claims. Null removes a claim.
    fn sign(&self, changes: &Value) -> String {
        self.sign_with(&json!({"alg": "ES256", "kid": self.id}), changes)
    }

    fn sign_with(&self, header: &Value, changes: &Value) -> String {
        let mut claims = json!({
            "iss": "https://git.example", "aud": "locks", "exp": 2_000, "project_id": "4711", "ref_protected": "true",
        });
        let fields = claims.as_object_mut().unwrap();
        fields.extend(changes.as_object().unwrap().clone());
        fields.retain(|_, value| !value.is_null());
        let message = format!("{}.{}", BASE64.encode(header.to_string()), BASE64.encode(claims.to_string()));
        let signature = self.pair.sign(&SystemRandom::new(), message.as_bytes()).unwrap();
        format!("{message}.{}", BASE64.encode(signature))
    }
}

fn rsa_jwk() -> Value {
    json!({"kty": "RSA", "kid": "rsa", "use": "sig", "alg": "RS256", "n": RS256_MODULUS, "e": "AQAB"})
}

/// Two entries of one issuer: for protected branches, and for pods.
fn issuers() -> Issuers {
    let entry = |name: &str, claim: &str, require: Value| {
        let (iss, jwks) = ("https://git.example", "https://git.example/keys");
        let entry =
            json!({"name": name, "iss": iss, "audience": "locks", "jwks": jwks, "claim": claim, "require": require});
        serde_json::from_value(entry).unwrap()
    };
    let of_pods = entry("pods", "/kubernetes.io/namespace", json!({"/kubernetes.io/account": "deployer"}));
    Issuers::new(vec![entry("git", "project_id", json!({"ref_protected": "true"})), of_pods], Path::new("")).unwrap()
}

fn load(issuers: &Issuers, keys: &[Value]) {
    for issuer in &issuers.0.issuers {
        issuer.signing_keys.put(KeySet::parse(&json!({"keys": keys}).to_string()).unwrap());
    }
}

fn trusting(signer: &Signer) -> Issuers {
    let issuers = issuers();
    load(&issuers, &[signer.jwk(), rsa_jwk()]);
    issuers
}

/// The name of the API key, or the status and the message of the refusal.
fn verdict(issuers: &Issuers, jwt: &str) -> String {
    match issuers.verify(jwt, || NOW) {
        Ok(jwt) => jwt.key.as_str().to_owned(),
        Err(ErrorBody { error, .. }) => format!("{} {}", error.code.http_status(), error.message),
    }
}

#[test]
fn a_jwt_names_a_key_by_the_first_entry_that_it_matches() {
    let signer = Signer::new("ec");
    let issuers = trusting(&signer);
    let pod = json!({"namespace": "shop", "account": "deployer"});
    assert_eq!(verdict(&issuers, RS256_JWT), "git.4711");
    for (changes, key) in [
        (json!({}), "git.4711"),
        (json!({"aud": ["other", "locks"]}), "git.4711"),
        (json!({"kubernetes.io": pod}), "git.4711"),
        (json!({"kubernetes.io": pod, "ref_protected": "false"}), "pods.shop"),
    ] {
        assert_eq!(verdict(&issuers, &signer.sign(&changes)), key, "{changes}");
    }
}

#[test]
fn a_refusal_names_its_cause() {
    let signer = Signer::new("ec");
    let issuers = trusting(&signer);
    let with = |changes| signer.sign(&changes);
    let headed = |header| signer.sign_with(&header, &json!({}));
    for (jwt, cause) in [
        (with(json!({"iss": ["https://git.example"]})), "`iss`"),
        (with(json!({"aud": "other"})), "`aud`"),
        (with(json!({"aud": null})), "`aud`"),
        (with(json!({"exp": null})), "`exp`"),
        (with(json!({"exp": "2000"})), "`exp`"),
        (with(json!({"nbf": "soon"})), "`nbf`"),
        (with(json!({"ref_protected": true})), "`ref_protected`"),
        (with(json!({"project_id": 4711})), "`project_id`"),
        (with(json!({"project_id": ""})), "`project_id`"),
        (with(json!({"project_id": "47*"})), "`project_id`"),
        (with(json!({"project_id": "Shop"})), "`project_id`"),
        (with(json!({"project_id": "1".repeat(61)})), "up to 60 characters"),
        (with(json!({"padding": "x".repeat(6_200)})), "longer than 8192 bytes"),
        (headed(json!({"alg": "none", "kid": "ec"})), "RS256 or ES256"),
        (headed(json!({"alg": "HS256", "kid": "ec"})), "RS256 or ES256"),
        (headed(json!({"alg": "RS256", "kid": "ec"})), "no signing key"),
        (headed(json!({"alg": "ES256"})), "`kid`"),
        (headed(json!({"alg": "ES256", "kid": "ec", "crit": ["new"]})), "extension"),
        (Signer::new("ec").sign(&json!({})), "signature is wrong"),
        ("eyJ".to_owned(), "damaged"),
    ] {
        let verdict = verdict(&issuers, &jwt);
        assert!(verdict.starts_with("401 ") && verdict.contains(cause), "{cause}: {verdict}");
    }
}

#[test]
fn both_times_have_a_minute_of_leeway() {
    let signer = Signer::new("ec");
    let jwt = trusting(&signer).verify(&signer.sign(&json!({"nbf": 1_000, "exp": 2_000.5})), || NOW).unwrap();
    let is_valid = [939_999, 940_000, 2_060_499, 2_060_500].map(|now| jwt.check_times(WallTime(now)).is_ok());
    assert_eq!(is_valid, [false, true, true, false]);
    assert_eq!([2_060_499, 2_060_500, u64::MAX].map(|now| jwt.left_ms(WallTime(now))), [1, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn an_unknown_signing_key_is_refused_only_right_after_a_load() {
    let (old, new) = (Signer::new("old"), Signer::new("new"));
    let issuers = issuers();
    let status = |signer: &Signer| verdict(&issuers, &signer.sign(&json!({})))[..3].to_owned();
    assert_eq!(status(&old), "503");
    load(&issuers, &[old.jwk()]);
    assert_eq!([status(&old), status(&new)], ["git", "401"]);
    advance(Duration::from_secs(10)).await;
    assert_eq!([status(&old), status(&new)], ["git", "503"]);
}

#[tokio::test(start_paused = true)]
async fn an_unknown_signing_key_is_refused_only_if_its_jwt_is_a_minute_older_than_the_load() {
    let issuers = trusting(&Signer::new("old"));
    advance(Duration::from_secs(3)).await;
    let status = |iat| verdict(&issuers, &Signer::new("new").sign(&json!({"iat": iat})))[..3].to_owned();
    assert_eq!([936, 937, 1_000, 5_000].map(status), ["401", "503", "503", "503"]);
}

#[test]
fn a_modulus_may_have_leading_zeros() {
    let issuers = issuers();
    let mut key = rsa_jwk();
    key["n"] = json!(BASE64.encode([vec![0], BASE64.decode(RS256_MODULUS).unwrap()].concat()));
    load(&issuers, &[key]);
    assert_eq!(verdict(&issuers, RS256_JWT), "git.4711");
}

#[test]
fn a_jwt_is_remembered_until_the_signing_keys_change() {
    let signer = Signer::new("ec");
    let issuers = trusting(&signer);
    let jwt = signer.sign(&json!({}));
    let first = issuers.verify(&jwt, || NOW).unwrap();
    load(&issuers, &[rsa_jwk(), signer.jwk()]);
    assert!(Arc::ptr_eq(&first, &issuers.verify(&jwt, || NOW).unwrap()));
    load(&issuers, &[Signer::new("ec").jwk()]);
    assert_eq!(verdict(&issuers, &jwt), "401 the JWT's signature is wrong");
}

#[test]
fn a_key_that_is_replaced_under_its_kid_stops_working() {
    let signer = Signer::new("ec");
    let issuers = trusting(&signer);
    let jwt = signer.sign(&json!({}));
    issuers.verify(&jwt, || NOW).unwrap();
    load(&issuers, &[rsa_jwk(), Signer::new("ec").jwk()]);
    assert_eq!(verdict(&issuers, &jwt), "401 the JWT's signature is wrong");
}

#[test]
fn an_unusable_key_is_skipped_alone() {
    let changed = |field: &str, value: &str| {
        let mut key = rsa_jwk();
        key["kid"] = json!(field);
        key[field] = json!(value);
        key
    };
    let secret = json!({"kty": "oct", "kid": "oct", "k": "c2VjcmV0"});
    let keys = [json!(7), secret, changed("use", "enc"), changed("alg", "PS256"), changed("n", "?"), rsa_jwk()];
    assert_eq!(KeySet::parse(&json!({"keys": keys}).to_string()).unwrap().len(), 1);
    for unusable in [&keys[..0], &keys[..5]] {
        assert!(KeySet::parse(&json!({"keys": unusable}).to_string()).unwrap_err().contains("it has no key"));
    }
    assert_eq!(KeySet::parse("\n\"secret\"").unwrap_err(), "it is not JSON with a list `keys` (line 2)");
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 8, ..ProptestConfig::default() })]

    #[test]
    fn no_jwt_with_a_changed_byte_signs_in(bytes in prop::collection::vec(b'!'..=b'~', RS256_JWT.len())) {
        let signer = Signer::new("ec");
        let issuers = trusting(&signer);
        for jwt in [RS256_JWT.to_owned(), signer.sign(&json!({}))] {
            prop_assert_eq!(verdict(&issuers, &jwt), "git.4711");
            for (at, old) in jwt.bytes().enumerate() {
                // The next letter differs only in bits that the last letter of base64 may not use.
                for new in [bytes[at], old + 1].into_iter().filter(|new| *new != old) {
                    let mut changed = jwt.clone().into_bytes();
                    changed[at] = new;
                    let verdict = verdict(&issuers, str::from_utf8(&changed).unwrap());
                    prop_assert!(verdict.starts_with("401 ") || verdict.starts_with("503 "), "{at}: {verdict}");
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 1_000, ..ProptestConfig::default() })]

    #[test]
    fn a_damaged_key_set_lets_no_stranger_in(start in 0..600_usize, len in 0..40_usize, new in "[ -~]{0,6}") {
        let mut text = json!({"keys": [Signer::new("ec").jwk(), rsa_jwk()]}).to_string();
        text.replace_range(start.min(text.len())..text.len().min(start + len), &new);
        let Ok(keys) = KeySet::parse(&text) else { return Ok(()) };
        let issuers = issuers();
        issuers.0.issuers[0].signing_keys.put(keys);
        let forged = RS256_JWT.rsplit_once('.').unwrap().0.to_owned() + "." + &"A".repeat(342);
        for jwt in [Signer::new("ec").sign(&json!({})), forged] {
            prop_assert!(issuers.verify(&jwt, || NOW).is_err());
        }
    }
}
