//! Tests of scopes, of secrets and of the changes of a key.

use super::*;

const NOW: WallTime = WallTime(1_000);

fn hash(number: u8) -> KeyHash {
    KeyHash([number; 32])
}

fn change(keys: &mut Keys, name: &str, action: KeyAction) -> Result<bool, KeyRefusal> {
    let changed = KeyChange::new(KeyName::parse(name).unwrap(), action).apply_to(keys, 0, NOW)?;
    let is_new = changed.is_some();
    if let Some(key) = changed {
        keys.put(key);
    }
    Ok(is_new)
}

fn new(secret: u8, scopes: &[&str]) -> KeyAction {
    let scopes = scopes.iter().map(|scope| Scope::parse(scope).unwrap()).collect();
    KeyAction::New { hash: hash(secret), scopes, expires_in_ms: Some(500), locks_max: None }
}

fn judge(keys: &Keys, secret: u8, verb: Verb, target: Target<'_>) -> Result<(), Denied> {
    keys.judge(&Caller::Key(hash(secret)), verb, target, NOW).map(drop)
}

#[test]
fn a_scope_covers_its_names_and_the_verbs_below_its_own() {
    let mut keys = Keys::default();
    change(&mut keys, "worker", new(1, &["acquire:jobs/*", "read:report", "admin:mine"])).unwrap();
    let may = |verb, target| judge(&keys, 1, verb, target).is_ok();
    for (target, expected) in [
        (Target::Lock("jobs/nightly"), [true, true, false]),
        (Target::Lock("jobs/"), [true, true, false]),
        (Target::Lock("jobs"), [false; 3]),
        (Target::Lock("report"), [true, false, false]),
        (Target::Lock("reports"), [false; 3]),
        (Target::Lock("mine"), [true; 3]),
        (Target::Prefix("jobs/n"), [true, true, false]),
        (Target::Prefix("job"), [false; 3]),
        (Target::Prefix("mine"), [false; 3]),
        (Target::Cluster, [false; 3]),
    ] {
        assert_eq!(Verb::ALL.map(|verb| may(verb, target)), expected, "{target:?}");
    }
    change(&mut keys, "prometheus", new(2, &["read:*"])).unwrap();
    assert_eq!(judge(&keys, 2, Verb::Read, Target::Cluster), Ok(()));
    assert_eq!(judge(&keys, 2, Verb::Acquire, Target::Lock("jobs")), Err(Denied::Lacks(Verb::Acquire)));
    assert_eq!(judge(&keys, 3, Verb::Read, Target::Cluster), Err(Denied::UnknownKey));
    assert_eq!(keys.judge(&Caller::Trusted, Verb::Admin, Target::Cluster, NOW), Ok(None));
}

#[test]
fn a_scope_is_a_verb_and_names() {
    for text in ["read:a", "acquire:*", "admin:a b:c*"] {
        assert_eq!(Scope::parse(text).unwrap().to_string(), text);
    }
    for wrong in ["", "read", "read:", ":a", "write:a", "Read:a", " read:a"] {
        assert_eq!(Scope::parse(wrong).unwrap_err().allowed, Scope::ALLOWED, "{wrong:?}");
    }
}

#[test]
fn a_secret_is_taken_until_it_or_its_key_is_over() {
    let mut keys = Keys::default();
    let all = &["admin:*"][..];
    change(&mut keys, "worker", new(1, all)).unwrap();
    assert_eq!(change(&mut keys, "worker", new(1, all)), Ok(false), "a repeated request");
    assert_eq!(change(&mut keys, "worker", new(2, all)), Err(KeyRefusal::Exists));
    assert_eq!(change(&mut keys, "other", new(1, all)), Err(KeyRefusal::Exists));
    let rotate = |secret, overlap_ms| KeyAction::Rotate { hash: hash(secret), overlap_ms };
    assert_eq!(change(&mut keys, "worker", rotate(2, 100)), Ok(true));
    assert_eq!(change(&mut keys, "worker", rotate(2, 100)), Ok(false));
    let taken = |keys: &Keys, at| {
        [1, 2].map(|secret| keys.judge(&Caller::Key(hash(secret)), Verb::Read, Target::Cluster, WallTime(at)).is_ok())
    };
    assert_eq!(taken(&keys, 1_099), [true, true]);
    assert_eq!(taken(&keys, 1_100), [false, true]);
    assert_eq!(taken(&keys, 1_500), [false, false], "the key has expired");
    assert_eq!(change(&mut keys, "worker", KeyAction::Revoke), Ok(true));
    assert_eq!(taken(&keys, 1_000), [false, false]);
    assert_eq!(change(&mut keys, "worker", KeyAction::Revoke), Ok(false));
    assert_eq!(change(&mut keys, "worker", rotate(3, 0)), Err(KeyRefusal::Unknown));
    assert_eq!(change(&mut keys, "nobody", KeyAction::Revoke), Err(KeyRefusal::Unknown));
    for old in [1, 2] {
        assert_eq!(change(&mut keys, "worker", new(old, all)), Err(KeyRefusal::Exists), "a late copy");
    }
    assert_eq!(change(&mut keys, "worker", new(4, all)), Ok(true), "the name may be used again");
    assert_eq!(taken(&keys, 0), [false, false], "even if a clock is behind");
    assert_eq!(change(&mut keys, "worker", rotate(5, 0)), Ok(true));
    for old in [1, 2, 4] {
        assert_eq!(change(&mut keys, "worker", rotate(old, 0)), Err(KeyRefusal::Exists), "a late copy");
    }
}

#[test]
fn a_jwt_stands_only_for_a_key_without_a_secret() {
    let mut keys = Keys::default();
    let stand_in = KeyHash::of_no_secret([7; 16]);
    let scopes = vec![Scope::parse("read:*").unwrap()];
    change(&mut keys, "pod", KeyAction::New { hash: stand_in, scopes, expires_in_ms: None, locks_max: None }).unwrap();
    change(&mut keys, "worker", new(1, &["read:*"])).unwrap();
    assert_eq!(keys.iter().map(Key::hash_for_jwts).collect::<Vec<_>>(), [Some(stand_in), None]);
}

#[test]
fn an_older_record_brings_no_revoked_key_back() {
    let mut keys = Keys::default();
    change(&mut keys, "worker", new(1, &["admin:*"])).unwrap();
    let old: Vec<Key> = keys.clone().into();
    change(&mut keys, "worker", KeyAction::Revoke).unwrap();
    for key in old {
        keys.put(key);
    }
    assert_eq!(judge(&keys, 1, Verb::Read, Target::Cluster), Err(Denied::UnknownKey));
    let all: Vec<Key> = keys.clone().into();
    assert_eq!(Keys::from(all), keys);
}

fn set(revision: u64, scope: &str) -> KeyAction {
    KeyAction::Set { revision, scopes: vec![Scope::parse(scope).unwrap()], locks_max: None }
}

#[test]
fn a_rotation_never_changes_whether_a_key_has_a_secret() {
    let mut keys = Keys::default();
    let scopes = vec![Scope::parse("read:*").unwrap()];
    let without_secret =
        KeyAction::New { hash: KeyHash::of_no_secret([7; 16]), scopes, expires_in_ms: None, locks_max: None };
    change(&mut keys, "pod", without_secret).unwrap();
    change(&mut keys, "worker", new(1, &["read:*"])).unwrap();
    let rotate = |hash| KeyAction::Rotate { hash, overlap_ms: 0 };
    assert_eq!(change(&mut keys, "pod", rotate(hash(2))), Err(KeyRefusal::Unknown));
    for name in ["pod", "worker"] {
        assert_eq!(change(&mut keys, name, rotate(KeyHash::of_no_secret([8; 16]))), Err(KeyRefusal::Exists));
    }
}

#[test]
fn new_rights_leave_the_rest_of_a_key_as_it_is() {
    let mut keys = Keys::default();
    change(&mut keys, "worker", new(1, &["read:a"])).unwrap();
    change(&mut keys, "worker", KeyAction::Rotate { hash: hash(2), overlap_ms: 100 }).unwrap();
    let before = keys.iter().next().unwrap().clone();
    let scopes = vec![Scope::parse("acquire:b").unwrap()];
    let action = KeyAction::Set { revision: 2, scopes: scopes.clone(), locks_max: Some(3) };
    let after = KeyChange::new(before.name.clone(), action).apply_to(&keys, 5, WallTime(1_200));
    assert_eq!(after, Ok(Some(Key { revision: 3, scopes, locks_max: Some(3), ..before })));
}

#[test]
fn a_change_of_rights_may_be_repeated_and_a_late_one_does_nothing() {
    let mut keys = Keys::default();
    change(&mut keys, "worker", new(1, &["read:a"])).unwrap();
    assert_eq!(change(&mut keys, "worker", set(1, "admin:*")), Ok(true));
    assert_eq!(change(&mut keys, "worker", set(1, "admin:*")), Ok(false));
    change(&mut keys, "worker", KeyAction::Rotate { hash: hash(2), overlap_ms: 0 }).unwrap();
    assert_eq!(change(&mut keys, "worker", set(1, "admin:*")), Ok(false), "a rotation has left the rights");
    assert_eq!(change(&mut keys, "worker", set(3, "read:b")), Ok(true));
    assert_eq!(change(&mut keys, "worker", set(1, "admin:*")), Err(KeyRefusal::OtherRevision(4)));
    assert_eq!(change(&mut keys, "worker", set(5, "read:b")), Err(KeyRefusal::OtherRevision(4)));
    assert_eq!(change(&mut keys, "worker", new(2, &["admin:*"])), Err(KeyRefusal::Exists));
    assert_eq!(judge(&keys, 2, Verb::Read, Target::Lock("a")), Err(Denied::Lacks(Verb::Read)));
}

#[test]
fn setting_the_same_rights_stops_a_change_that_is_still_on_its_way() {
    let mut keys = Keys::default();
    change(&mut keys, "worker", new(1, &["read:a"])).unwrap();
    assert_eq!(change(&mut keys, "worker", set(1, "read:a")), Ok(true));
    assert_eq!(change(&mut keys, "worker", set(1, "admin:*")), Err(KeyRefusal::OtherRevision(2)));
}

#[test]
fn new_rights_revive_no_key_and_never_reach_the_next_key_of_its_name() {
    let mut keys = Keys::default();
    assert_eq!(change(&mut keys, "worker", set(1, "admin:*")), Err(KeyRefusal::Unknown));
    change(&mut keys, "worker", new(1, &["read:a"])).unwrap();
    let widen = KeyChange::new(KeyName::parse("worker").unwrap(), set(1, "admin:*"));
    assert_eq!(widen.apply_to(&keys, 0, WallTime(1_500)), Err(KeyRefusal::Unknown), "the key has expired");
    change(&mut keys, "worker", KeyAction::Revoke).unwrap();
    for revision in [1, 2] {
        assert_eq!(change(&mut keys, "worker", set(revision, "admin:*")), Err(KeyRefusal::Unknown));
    }
    change(&mut keys, "worker", new(2, &["read:a"])).unwrap();
    for revision in [1, 2] {
        assert_eq!(change(&mut keys, "worker", set(revision, "admin:*")), Err(KeyRefusal::OtherRevision(3)));
    }
}
