//! openraft's own test suite for stores.

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;

use super::open;
use crate::host::Host;
use crate::storage::identity::ClusterCell;
use crate::storage::store::{LogStore, StateMachine};
use crate::types::{SeededRuntime, TypeConfig};

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let log = open(&dir.path().join("log"));
        let machine =
            StateMachine::open(Host::real(), &dir.path().join("snapshots"), log.clone(), ClusterCell::default())
                .unwrap();
        Ok((dir, log, machine))
    }
}

#[tokio::test]
async fn the_store_passes_the_suite_of_openraft() {
    let suite = Suite::<TypeConfig, LogStore, StateMachine, Builder, TempDir>::test_all(Builder);
    SeededRuntime::scope(0, Box::pin(suite)).await.unwrap();
}
