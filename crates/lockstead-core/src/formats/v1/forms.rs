//! The structs of requests and outcomes as level 1 has them, and their conversions to today's structs.

use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::base::name::{KeyName, LockKey, Metadata, OwnerName, RequestId};
use crate::base::units::{Fence, Token, Ttl, WallTime};
use crate::requests::request;
use crate::requests::shown::{TermsView, Unshown};
use crate::state::hold::Cooldown;
use crate::state::terms::{Extent, Mode};

/// One of today's structs that has a form of level 1.
pub(super) trait HasForm: Sized {
    type Form: Into<Self> + DeserializeOwned;
}

/// A struct in its form of level 1, for `#[serde(with = "converted")]`.
pub(super) mod converted {
    use serde::{Deserialize, Deserializer};

    use super::HasForm;

    pub(in crate::formats::v1) fn deserialize<'de, T: HasForm, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<T, D::Error> {
        T::Form::deserialize(deserializer).map(Into::into)
    }
}

/// As [`converted`], for each item of a list.
mod converted_list {
    use serde::{Deserialize, Deserializer};

    use super::HasForm;

    pub(super) fn deserialize<'de, T: HasForm, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<T>, D::Error> {
        Ok(Vec::<T::Form>::deserialize(deserializer)?.into_iter().map(Into::into).collect())
    }
}

#[derive(Deserialize)]
pub(super) struct Acquire {
    lock: LockKey,
    ttl: Ttl,
    wait_ms: u64,
    queued_ms: u64,
    owner: Option<OwnerName>,
    request_id: Option<RequestId>,
    delay_ms: u64,
    metadata: Metadata,
    unless_done: bool,
}

impl HasForm for request::Acquire {
    type Form = Acquire;
}

impl From<Acquire> for request::Acquire {
    fn from(form: Acquire) -> Self {
        Self {
            lock: form.lock,
            ttl: form.ttl,
            wait_ms: form.wait_ms,
            queued_ms: form.queued_ms,
            owner: form.owner,
            request_id: form.request_id,
            delay_ms: form.delay_ms,
            metadata: form.metadata,
            unless_done: form.unless_done,
            mode: Mode::default(),
            extent: Extent::default(),
            due: None,
            continued: false,
            new_use: false,
            sequence: None,
            holds: None,
        }
    }
}

#[derive(Deserialize)]
pub(super) struct Release {
    lock: LockKey,
    token: Option<Token>,
}

impl HasForm for request::Release {
    type Form = Release;
}

impl From<Release> for request::Release {
    fn from(form: Release) -> Self {
        Self { lock: form.lock, token: form.token, result: None, use_number: 0 }
    }
}

#[derive(Deserialize)]
pub(super) struct HeldBy {
    #[serde(with = "converted_list")]
    holders: Vec<request::HolderView>,
    queue_len: u64,
    hold_off_ms: u64,
    is_done: bool,
}

impl HasForm for request::HeldBy {
    type Form = HeldBy;
}

impl From<HeldBy> for request::HeldBy {
    fn from(form: HeldBy) -> Self {
        Self {
            holders: form.holders,
            queue_len: form.queue_len,
            hold_off_ms: form.hold_off_ms,
            is_done: form.is_done,
            unshown: Unshown::default(),
            lock: None,
            running_period: None,
        }
    }
}

#[derive(Deserialize)]
pub(super) struct LockView {
    #[serde(with = "converted_list")]
    holders: Vec<request::HolderView>,
    #[serde(with = "converted_list")]
    waiters: Vec<request::WaiterView>,
}

impl HasForm for request::LockView {
    type Form = LockView;
}

impl From<LockView> for request::LockView {
    fn from(form: LockView) -> Self {
        Self { holders: form.holders, waiters: form.waiters }
    }
}

#[derive(Deserialize)]
pub(super) struct HolderView {
    fence: Fence,
    owner: Option<OwnerName>,
    key: Option<KeyName>,
    mode: Mode,
    acquired_at: WallTime,
    left_ms: u64,
    metadata: Metadata,
    cooldown: Option<Cooldown>,
    done: bool,
}

impl HasForm for request::HolderView {
    type Form = HolderView;
}

impl From<HolderView> for request::HolderView {
    fn from(form: HolderView) -> Self {
        Self {
            fence: form.fence,
            owner: form.owner,
            key: form.key,
            mode: form.mode,
            acquired_at: form.acquired_at,
            left_ms: form.left_ms,
            metadata: form.metadata,
            cooldown: form.cooldown,
            done: form.done,
            terms: TermsView::default(),
        }
    }
}

#[derive(Deserialize)]
pub(super) struct WaiterView {
    owner: Option<OwnerName>,
    waiting_ms: u64,
    metadata: Metadata,
}

impl HasForm for request::WaiterView {
    type Form = WaiterView;
}

impl From<WaiterView> for request::WaiterView {
    fn from(form: WaiterView) -> Self {
        Self { owner: form.owner, waiting_ms: form.waiting_ms, metadata: form.metadata, terms: TermsView::default() }
    }
}
