//! Runs openraft's storage test suite on this log and state.

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt as _;
use tempfile::TempDir;

use super::{Directory, LogStore, StateStore};
use crate::storage::TypeConfig;

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateStore, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateStore), StorageError<TypeConfig>> {
        let dir = TempDir::new().unwrap();
        let stores = Directory::open(dir.path(), 1 << 20).unwrap();
        Ok((dir, stores.log, stores.state))
    }
}

#[test]
fn the_storage_suite_of_openraft_passes() {
    TypeConfig::run(Suite::test_all(Builder)).unwrap();
}
