//! The structs of requests and outcomes as level 1 has them, and the conversions to and from today's structs.
//!
//! Each `TryFrom` destructures today's struct without `..`, so a new field does not compile until it is named there.
//! Pass it to [`require_default`]. A form borrows from the value that is encoded, so encoding clones and allocates nothing.

use std::borrow::Cow;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::base::name::{KeyName, LockKey, Metadata, OwnerName, RequestId};
use crate::base::units::{Fence, Token, Ttl, WallTime};
use crate::requests::request;
use crate::requests::shown::{TermsView, Unshown};
use crate::state::hold::Cooldown;
use crate::state::terms::{Extent, Mode};

/// One of today's structs that has a form of level 1.
pub(super) trait HasForm: Sized + 'static {
    type Form<'a>: TryFrom<&'a Self, Error = TooNew> + Into<Self> + Serialize + DeserializeOwned;
}

/// A field that is set, although level 1 does not have it.
#[derive(Debug, thiserror::Error)]
#[error("level 1 has no field `{0}`")]
pub(super) struct TooNew(&'static str);

/// Checks that a newer field can be left out, because it has the value that decoding gives it.
fn require_default<T: Default + PartialEq>(field: &'static str, value: &T) -> Result<(), TooNew> {
    if *value == T::default() { Ok(()) } else { Err(TooNew(field)) }
}

/// A struct in its form of level 1, for `#[serde(with = "converted")]`.
pub(super) mod converted {
    use serde::ser::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::HasForm;

    pub(in crate::formats::v1) fn serialize<T: HasForm, S: Serializer>(
        value: &T,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        T::Form::try_from(value).map_err(S::Error::custom)?.serialize(serializer)
    }

    pub(in crate::formats::v1) fn deserialize<'de, T: HasForm, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<T, D::Error> {
        T::Form::deserialize(deserializer).map(Into::into)
    }
}

/// As [`converted`], for each item of a list.
mod converted_list {
    use std::borrow::Cow;

    use serde::ser::{Error, SerializeSeq};
    use serde::{Deserialize, Deserializer, Serializer};

    use super::HasForm;

    pub(super) fn serialize<T: HasForm, S: Serializer>(list: &[T], serializer: S) -> Result<S::Ok, S::Error> {
        let mut sequence = serializer.serialize_seq(Some(list.len()))?;
        for item in list {
            sequence.serialize_element(&T::Form::try_from(item).map_err(S::Error::custom)?)?;
        }
        sequence.end()
    }

    pub(super) fn deserialize<'de, T: HasForm + Clone, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Cow<'static, [T]>, D::Error> {
        Ok(Vec::<T::Form<'_>>::deserialize(deserializer)?.into_iter().map(Into::into).collect())
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Acquire<'a> {
    lock: Cow<'a, LockKey>,
    ttl: Ttl,
    wait_ms: u64,
    queued_ms: u64,
    owner: Cow<'a, Option<OwnerName>>,
    request_id: Cow<'a, Option<RequestId>>,
    delay_ms: u64,
    metadata: Cow<'a, Metadata>,
    unless_done: bool,
}

impl HasForm for request::Acquire {
    type Form<'a> = Acquire<'a>;
}

impl<'a> TryFrom<&'a request::Acquire> for Acquire<'a> {
    type Error = TooNew;

    fn try_from(value: &'a request::Acquire) -> Result<Self, TooNew> {
        let request::Acquire {
            lock,
            ttl,
            wait_ms,
            queued_ms,
            owner,
            request_id,
            delay_ms,
            metadata,
            unless_done,
            mode,
            extent,
            due,
            continued,
            sequence,
            holds: _,
        } = value;
        require_default("mode", mode)?;
        require_default("extent", extent)?;
        require_default("due", due)?;
        require_default("continued", continued)?;
        require_default("sequence", sequence)?;
        Ok(Self {
            lock: Cow::Borrowed(lock),
            ttl: *ttl,
            wait_ms: *wait_ms,
            queued_ms: *queued_ms,
            owner: Cow::Borrowed(owner),
            request_id: Cow::Borrowed(request_id),
            delay_ms: *delay_ms,
            metadata: Cow::Borrowed(metadata),
            unless_done: *unless_done,
        })
    }
}

impl From<Acquire<'_>> for request::Acquire {
    fn from(form: Acquire<'_>) -> Self {
        Self {
            lock: form.lock.into_owned(),
            ttl: form.ttl,
            wait_ms: form.wait_ms,
            queued_ms: form.queued_ms,
            owner: form.owner.into_owned(),
            request_id: form.request_id.into_owned(),
            delay_ms: form.delay_ms,
            metadata: form.metadata.into_owned(),
            unless_done: form.unless_done,
            mode: Mode::default(),
            extent: Extent::default(),
            due: None,
            continued: false,
            sequence: None,
            holds: None,
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Release<'a> {
    lock: Cow<'a, LockKey>,
    token: Option<Token>,
}

impl HasForm for request::Release {
    type Form<'a> = Release<'a>;
}

impl<'a> TryFrom<&'a request::Release> for Release<'a> {
    type Error = TooNew;

    fn try_from(value: &'a request::Release) -> Result<Self, TooNew> {
        let request::Release { lock, token, result } = value;
        require_default("result", result)?;
        Ok(Self { lock: Cow::Borrowed(lock), token: *token })
    }
}

impl From<Release<'_>> for request::Release {
    fn from(form: Release<'_>) -> Self {
        Self { lock: form.lock.into_owned(), token: form.token, result: None }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct HeldBy<'a> {
    #[serde(with = "converted_list")]
    holders: Cow<'a, [request::HolderView]>,
    queue_len: u64,
    hold_off_ms: u64,
    is_done: bool,
}

impl HasForm for request::HeldBy {
    type Form<'a> = HeldBy<'a>;
}

impl<'a> TryFrom<&'a request::HeldBy> for HeldBy<'a> {
    type Error = TooNew;

    fn try_from(value: &'a request::HeldBy) -> Result<Self, TooNew> {
        let request::HeldBy { holders, queue_len, hold_off_ms, is_done, unshown, lock, running_period } = value;
        require_default("unshown", unshown)?;
        require_default("lock", lock)?;
        require_default("running_period", running_period)?;
        Ok(Self {
            holders: Cow::Borrowed(holders),
            queue_len: *queue_len,
            hold_off_ms: *hold_off_ms,
            is_done: *is_done,
        })
    }
}

impl From<HeldBy<'_>> for request::HeldBy {
    fn from(form: HeldBy<'_>) -> Self {
        Self {
            holders: form.holders.into_owned(),
            queue_len: form.queue_len,
            hold_off_ms: form.hold_off_ms,
            is_done: form.is_done,
            unshown: Unshown::default(),
            lock: None,
            running_period: None,
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct LockView<'a> {
    #[serde(with = "converted_list")]
    holders: Cow<'a, [request::HolderView]>,
    #[serde(with = "converted_list")]
    waiters: Cow<'a, [request::WaiterView]>,
}

impl HasForm for request::LockView {
    type Form<'a> = LockView<'a>;
}

impl<'a> TryFrom<&'a request::LockView> for LockView<'a> {
    type Error = TooNew;

    fn try_from(value: &'a request::LockView) -> Result<Self, TooNew> {
        let request::LockView { holders, waiters } = value;
        Ok(Self { holders: Cow::Borrowed(holders), waiters: Cow::Borrowed(waiters) })
    }
}

impl From<LockView<'_>> for request::LockView {
    fn from(form: LockView<'_>) -> Self {
        Self { holders: form.holders.into_owned(), waiters: form.waiters.into_owned() }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct HolderView<'a> {
    fence: Fence,
    owner: Cow<'a, Option<OwnerName>>,
    key: Cow<'a, Option<KeyName>>,
    mode: Mode,
    acquired_at: WallTime,
    left_ms: u64,
    metadata: Cow<'a, Metadata>,
    cooldown: Cow<'a, Option<Cooldown>>,
    done: bool,
}

impl HasForm for request::HolderView {
    type Form<'a> = HolderView<'a>;
}

impl<'a> TryFrom<&'a request::HolderView> for HolderView<'a> {
    type Error = TooNew;

    fn try_from(value: &'a request::HolderView) -> Result<Self, TooNew> {
        let request::HolderView { fence, owner, key, mode, acquired_at, left_ms, metadata, cooldown, done, terms } =
            value;
        require_default("terms", terms)?;
        Ok(Self {
            fence: *fence,
            owner: Cow::Borrowed(owner),
            key: Cow::Borrowed(key),
            mode: *mode,
            acquired_at: *acquired_at,
            left_ms: *left_ms,
            metadata: Cow::Borrowed(metadata),
            cooldown: Cow::Borrowed(cooldown),
            done: *done,
        })
    }
}

impl From<HolderView<'_>> for request::HolderView {
    fn from(form: HolderView<'_>) -> Self {
        Self {
            fence: form.fence,
            owner: form.owner.into_owned(),
            key: form.key.into_owned(),
            mode: form.mode,
            acquired_at: form.acquired_at,
            left_ms: form.left_ms,
            metadata: form.metadata.into_owned(),
            cooldown: form.cooldown.into_owned(),
            done: form.done,
            terms: TermsView::default(),
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct WaiterView<'a> {
    owner: Cow<'a, Option<OwnerName>>,
    waiting_ms: u64,
    metadata: Cow<'a, Metadata>,
}

impl HasForm for request::WaiterView {
    type Form<'a> = WaiterView<'a>;
}

impl<'a> TryFrom<&'a request::WaiterView> for WaiterView<'a> {
    type Error = TooNew;

    fn try_from(value: &'a request::WaiterView) -> Result<Self, TooNew> {
        let request::WaiterView { owner, waiting_ms, metadata, terms } = value;
        require_default("terms", terms)?;
        Ok(Self { owner: Cow::Borrowed(owner), waiting_ms: *waiting_ms, metadata: Cow::Borrowed(metadata) })
    }
}

impl From<WaiterView<'_>> for request::WaiterView {
    fn from(form: WaiterView<'_>) -> Self {
        Self {
            owner: form.owner.into_owned(),
            waiting_ms: form.waiting_ms,
            metadata: form.metadata.into_owned(),
            terms: TermsView::default(),
        }
    }
}
