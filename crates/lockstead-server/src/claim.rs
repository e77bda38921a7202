//! The hold that a release, a renewal or a break is about, so that its end can be found in the history.

use lockstead_core::{Fence, Hold, KeyName, LockKey, Op, OwnerName, Proof, Token};

/// The hold that a request is about.
pub(crate) struct Claim {
    pub(crate) lock: LockKey,
    by: ClaimedBy,
}

enum ClaimedBy {
    /// The token's fingerprint.
    Token(Token),
    /// A string that doesn't have the form of a token.
    MalformedToken,
    Owner(OwnerName),
    Fence(Fence),
}

impl ClaimedBy {
    fn of_token(token: Option<Token>) -> Self {
        let Some(token) = token else { return Self::MalformedToken };
        Self::Token(token.fingerprint())
    }
}

impl Claim {
    pub(crate) fn of(op: &Op) -> Option<Self> {
        let (lock, by) = match op {
            Op::Release(release) => (&release.lock, ClaimedBy::of_token(release.token)),
            Op::Renew(renew) => match &renew.proof {
                Proof::Token(token) => (&renew.lock, ClaimedBy::of_token(*token)),
                Proof::Owner(owner) => (&renew.lock, ClaimedBy::Owner(owner.clone())),
            },
            Op::Break(breaking) => (&breaking.lock, ClaimedBy::Fence(breaking.fence)),
            _ => return None,
        };
        Some(Self { lock: lock.clone(), by })
    }

    pub(crate) fn has_malformed_token(&self) -> bool {
        matches!(self.by, ClaimedBy::MalformedToken)
    }

    /// Whether it names this hold, live or past. A past hold has only its token's fingerprint, or zeros.
    pub(crate) fn names(&self, hold: &Hold, key: Option<&KeyName>) -> bool {
        match &self.by {
            ClaimedBy::Token(print) => *print != Token([0; 16]) && hold.token.fingerprint() == *print,
            ClaimedBy::MalformedToken => false,
            ClaimedBy::Owner(owner) => {
                hold.owner.as_ref() == Some(owner) && (key.is_none() || hold.key.as_ref() == key)
            }
            ClaimedBy::Fence(fence) => hold.fence == *fence,
        }
    }
}
