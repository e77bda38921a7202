//! The public API of `lockstead_flock` in all releases. `freeze_api.py` appends to it. It only has to compile.

use lockstead_flock::AcquireError;
use lockstead_flock::AcquireOptions;
use lockstead_flock::FENCE_MAX;
use lockstead_flock::FileLock;
use lockstead_flock::LockDir;
use lockstead_flock::LockDirError;
use lockstead_flock::Metadata;
use lockstead_flock::NAME_BYTES_MAX;
use lockstead_flock::Owner;
use lockstead_flock::POLL_INTERVAL;
use lockstead_flock::ReleaseError;
use lockstead_flock::Warning;
use lockstead_flock::acquire;
use lockstead_flock::metadata_path;
use lockstead_flock::read_metadata;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt;
use std::fmt::Debug;
use std::io;
use std::path::Path;
use std::path::PathBuf;
use std::time::Duration;

fn added_in_4c4eb8b() {
    {
        fn has<T: Clone + Debug + Default + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<AcquireOptions>();
    }
    let _ = |wait_timeout: Duration, owner: Owner| AcquireOptions { wait_timeout, owner };
    {
        fn has<T: Clone + Debug + Send + Sync + Unpin>() {}
        has::<LockDir>();
    }
    {
        fn has<T: Debug + std::error::Error + Send + Sync + Unpin>() {}
        has::<AcquireError>();
    }
    let _ = |path: PathBuf, holder: Box<Metadata>, waited: Duration| AcquireError::LockHeld { path, holder, waited };
    let _ = |path: PathBuf, source: io::Error| AcquireError::PermissionDenied { path, source };
    let _ = |path: PathBuf, source: io::Error| AcquireError::Unsupported { path, source };
    let _ = |path: PathBuf, why: &'static str| AcquireError::NotALockFile { path, why };
    let _ = |path: PathBuf| AcquireError::Unsettled { path };
    let _ = |path: PathBuf| AcquireError::FenceExhausted { path };
    let _: fn(LockDirError) -> _ = AcquireError::Directory;
    let _ = |path: PathBuf, source: io::Error| AcquireError::Io { path, source };
    let _ = |it| match it {
        AcquireError::LockHeld { .. }
        | AcquireError::PermissionDenied { .. }
        | AcquireError::Unsupported { .. }
        | AcquireError::NotALockFile { .. }
        | AcquireError::Unsettled { .. }
        | AcquireError::FenceExhausted { .. }
        | AcquireError::Directory { .. }
        | AcquireError::Io { .. } => (),
    };
    {
        fn has<T: Debug + std::error::Error + Send + Sync + Unpin>() {}
        has::<LockDirError>();
    }
    let _ = |bytes: usize| LockDirError::InvalidName { bytes };
    let _ = |path: PathBuf| LockDirError::NotADirectory { path };
    let _ = |path: PathBuf, uid: u32| LockDirError::OtherUser { path, uid };
    let _ = |path: PathBuf| LockDirError::OpenToAll { path };
    let _ = |path: PathBuf, source: io::Error| LockDirError::PermissionDenied { path, source };
    let _ = |path: PathBuf, source: io::Error| LockDirError::Io { path, source };
    let _ = |it| match it {
        LockDirError::InvalidName { .. }
        | LockDirError::NotADirectory { .. }
        | LockDirError::OtherUser { .. }
        | LockDirError::OpenToAll { .. }
        | LockDirError::PermissionDenied { .. }
        | LockDirError::Io { .. } => (),
    };
    {
        fn has<T: Debug + std::error::Error + Send + Sync + Unpin>() {}
        has::<ReleaseError>();
    }
    let _ = |pid: u32| ReleaseError::NotTheAcquirer { pid };
    let _ = |path: PathBuf, source: io::Error| ReleaseError::Io { path, source };
    let _ = |it| match it {
        ReleaseError::NotTheAcquirer { .. } | ReleaseError::Io { .. } => (),
    };
    {
        fn has<T: Clone + Copy + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<Warning>();
    }
    let _ = |kind: &'static str| Warning::NetworkFileSystem { kind };
    let _ = |it| match it {
        Warning::NetworkFileSystem { .. } => (),
        _ => (),
    };
    {
        fn has<T: Debug + Send + Sync + Unpin>() {}
        has::<FileLock>();
    }
    {
        fn has<T: Clone + Debug + Default + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<Owner>();
    }
    let _ = |pid: u32, id: String, kind: String, acquired_at: String, op_id: String| Owner {
        pid,
        id,
        kind,
        acquired_at,
        op_id,
    };
    {
        fn has<T: Clone + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Send + Sync + Unpin>() {}
        has::<Metadata>();
    }
    let _ = |owner_pid: u32, owner_id: String, owner_kind: String, acquired_at: String, op_id: String| Metadata {
        owner_pid,
        owner_id,
        owner_kind,
        acquired_at,
        op_id,
    };
    let _: Duration = POLL_INTERVAL;
    let _: usize = NAME_BYTES_MAX;
    let _: u64 = FENCE_MAX;
    {
        fn call(path: impl AsRef<Path>, options: AcquireOptions) -> Result<FileLock, AcquireError> {
            acquire(path, options)
        }
    }
    {
        fn call(lock_path: impl AsRef<Path>) -> PathBuf {
            metadata_path(lock_path)
        }
    }
    {
        fn call(lock_path: impl AsRef<Path>) -> Metadata {
            read_metadata(lock_path)
        }
    }
    {
        fn call(path: impl AsRef<Path>) -> Result<LockDir, LockDirError> {
            LockDir::open(path)
        }
    }
    {
        fn call(it: &LockDir) -> &Path {
            LockDir::path(it)
        }
    }
    {
        fn call(it: &LockDir, name: &str) -> Result<PathBuf, LockDirError> {
            LockDir::lock_path(it, name)
        }
    }
    {
        fn call(it: &LockDir, name: &str, options: AcquireOptions) -> Result<FileLock, AcquireError> {
            LockDir::acquire(it, name, options)
        }
    }
    {
        fn call(it: &LockDir, name: &str) -> Metadata {
            LockDir::read_metadata(it, name)
        }
    }
    {
        fn has<T: fmt::Display>() {}
        has::<Warning>();
    }
    {
        fn call(it: &FileLock) -> &Path {
            FileLock::path(it)
        }
    }
    {
        fn call(it: &FileLock) -> u64 {
            FileLock::fence(it)
        }
    }
    {
        fn call(it: &FileLock) -> &Metadata {
            FileLock::metadata(it)
        }
    }
    {
        fn call(it: &FileLock) -> Option<Warning> {
            FileLock::warning(it)
        }
    }
    {
        fn call(it: &FileLock) -> bool {
            FileLock::is_intact(it)
        }
    }
    {
        fn call(it: FileLock) -> Result<(), ReleaseError> {
            FileLock::release(it)
        }
    }
    {
        fn call(it: FileLock) -> std::io::Result<()> {
            FileLock::leave_to_programs(it)
        }
    }
    {
        fn call(it: &Metadata) -> bool {
            Metadata::is_empty(it)
        }
    }
    {
        fn has<T: fmt::Display>() {}
        has::<Metadata>();
    }
}

use lockstead_flock::Hold;

fn added_in_df7ef9a() {
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<Hold>();
    }
    let _ = |it: Hold| -> String { it.name };
    let _ = |it: Hold| -> PathBuf { it.path };
    let _ = |it: Hold| -> u64 { it.fence };
    let _ = |it: Hold| -> Metadata { it.metadata };
    {
        fn call(it: &LockDir, name: &str) -> Result<Option<Hold>, LockDirError> {
            LockDir::inspect(it, name)
        }
    }
    {
        fn call(it: &LockDir) -> Result<Vec<Hold>, LockDirError> {
            LockDir::holds(it)
        }
    }
    {
        fn call(it: &FileLock) -> bool {
            FileLock::is_lost(it)
        }
    }
    {
        fn call(it: FileLock) -> std::io::Result<&'static FileLock> {
            FileLock::share_with_programs(it)
        }
    }
}

use lockstead_flock::Waiter;
use lockstead_flock::inspect;
use lockstead_flock::last_hold;
use std::os::fd::BorrowedFd;

fn added_in_9f7ba7ec() {
    {
        fn has<T: Debug + Send + Sync + Unpin>() {}
        has::<Waiter>();
    }
    {
        fn call(path: impl AsRef<Path>) -> Result<Option<Hold>, AcquireError> {
            inspect(path)
        }
    }
    {
        fn call(path: impl AsRef<Path>) -> Result<Option<Hold>, AcquireError> {
            last_hold(path)
        }
    }
    {
        fn call(it: &FileLock) -> impl Iterator<Item = BorrowedFd<'_>> {
            FileLock::descriptors(it)
        }
    }
    {
        fn call(locks: &LockDir, name: &str, options: AcquireOptions) -> Result<Waiter, AcquireError> {
            Waiter::for_name(locks, name, options)
        }
    }
    {
        fn call(path: impl AsRef<Path>, options: AcquireOptions) -> Result<Waiter, AcquireError> {
            Waiter::for_file(path, options)
        }
    }
    {
        fn call(it: &mut Waiter) -> Result<Option<FileLock>, AcquireError> {
            Waiter::poll(it)
        }
    }
    {
        fn call(it: &Waiter) -> Option<&io::Error> {
            Waiter::queue_error(it)
        }
    }
}

use std::fs::File;

fn added_in_d2658352() {
    {
        fn call(it: &FileLock) -> Option<&str> {
            FileLock::why_no_fence(it)
        }
    }
    {
        fn call(it: Waiter) -> Waiter {
            Waiter::with_optional_fence(it)
        }
    }
    {
        fn call(it: &Waiter) -> Option<File> {
            Waiter::blocker(it)
        }
    }
}
