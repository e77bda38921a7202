//! API keys, which an administrator makes and revokes while clients use them.

use lockstead_core::{Caller, KeyAction, KeyChange, KeyHash, KeyName, Op, Scope};

use super::Kind;
use super::client::Client;

impl Client {
    /// One of the two newest keys, which may be revoked, or no key.
    pub(super) fn any_key(&self) -> (Caller, Option<KeyName>) {
        let judge = self.world.judge.lock();
        let keys: Vec<_> = judge.table().keys().iter().collect();
        let key = self.dice.pick_any(&keys[keys.len().saturating_sub(2)..]).filter(|_| self.sometimes(Kind::Keys, 50));
        key.map_or((Caller::Trusted, None), |key| (Caller::Key(key.secrets[0].hash), Some(key.name.clone())))
    }

    pub(super) async fn keep_changing_keys(self) {
        // A restored cluster has keys already, whose names are not used again.
        let inherited = self.world.judge.lock().table().keys().iter().map(|key| key.name.clone()).max();
        for number in 0..=u8::MAX {
            let name = KeyName::parse(&format!("key-{number:03}")).expect("a plain name");
            if Some(&name) <= inherited.as_ref() {
                continue;
            }
            let scopes = vec![Scope::parse("acquire:*").expect("a verb and a prefix")];
            let locks_max = self.dice.pick(&[None, None, Some(2)]);
            let new = KeyAction::New { hash: KeyHash([number; 32]), scopes, expires_in_ms: None, locks_max };
            for (action, pause_ms) in [(new, 200..=3_000), (KeyAction::Revoke, 10..=500)] {
                self.ask(None, &Caller::Admin, Op::Key(KeyChange::new(name.clone(), action))).await;
                if !self.pause(pause_ms).await {
                    return;
                }
            }
        }
    }
}
