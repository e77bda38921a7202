use super::*;

const OWN: Token = Token([1; 16]);
const OTHER: Token = Token([2; 16]);

fn is_crossed_by(releases: &mut Releases, tokens: &[Token]) -> bool {
    let since = releases.checkpoint();
    for token in tokens {
        releases.begin(*token);
        releases.end(*token);
    }
    releases.has_crossed(OWN, since)
}

#[test]
fn only_a_release_of_its_token_since_the_checkpoint_crosses_a_grant() {
    let mut releases = Releases::default();
    assert!(is_crossed_by(&mut releases, &[OTHER, OWN, OTHER]));
    assert!(!is_crossed_by(&mut releases, &[OTHER]));
}

#[test]
fn a_grant_is_crossed_until_the_last_release_of_its_token_has_ended() {
    let mut releases = Releases::default();
    releases.begin(OWN);
    releases.begin(OWN);
    releases.end(OWN);
    assert!(is_crossed_by(&mut releases, &[]));
    releases.end(OWN);
    assert!(!is_crossed_by(&mut releases, &[]));
}

#[test]
fn a_grant_counts_as_crossed_if_its_release_may_be_forgotten() {
    let mut releases = Releases::default();
    assert!(!is_crossed_by(&mut releases, &vec![OTHER; ENDED_MAX]));
    assert!(is_crossed_by(&mut releases, &vec![OTHER; ENDED_MAX + 1]));
}
