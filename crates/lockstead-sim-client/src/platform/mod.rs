//! The names of the client's `platform` folder, for the simulated process that runs on this thread.

#[path = "../../../lockstead-client/src/platform/clock.rs"]
pub(crate) mod clock;
pub(crate) mod connect;
#[path = "../../../lockstead-client/src/platform/endpoint.rs"]
pub(crate) mod endpoint;
pub(crate) mod process;
#[path = "../../../lockstead-client/src/platform/zone.rs"]
pub(crate) mod zone;

/// The simulator has one thread, and its log never blocks.
pub(crate) mod log {
    pub(crate) fn warn_later(log: impl FnOnce()) {
        log();
    }

    pub(crate) fn debug_later(log: impl FnOnce()) {
        log();
    }
}

pub(crate) mod os {
    use std::time::Duration;

    use super::process::machine;

    pub(crate) fn read_clocks() -> [Duration; 3] {
        machine().read_clocks()
    }

    pub(crate) fn has_few_descriptors_left() -> bool {
        false
    }
}

pub(crate) mod random {
    use super::process::machine;

    pub(crate) fn byte() -> u8 {
        machine().random().to_be_bytes()[0]
    }

    #[expect(clippy::unnecessary_wraps, reason = "a real machine may have no random bits")]
    pub(crate) fn request_id() -> Result<String, String> {
        Ok(format!("{:032x}", machine().random()))
    }
}
