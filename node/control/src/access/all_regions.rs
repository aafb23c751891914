//! Checks the changes of rules that apply in all regions of an account.

use auth::actor::Actor;
use cluster_core::state;
use proto::ecr::OperationName as Ecr;
use proto::identity::RegistryId;

use crate::{Control, Error, Result};

/// Stands for the regions that no policy names, and appears in denials.
const OTHER_REGIONS: &str = "all-regions";

/// Fails unless the caller may set, change or remove such a rule of `registry`. Policies can limit `action` to some
/// regions, so it is needed in each. `is_delegated`: a lead needs no Allow.
pub(crate) async fn authorize(
    control: &Control,
    actor: &Actor,
    (action, is_delegated): (Ecr, bool),
    registry: &RegistryId,
) -> Result<()> {
    let (account, default_region) = (&registry.account, &control.default_registry().region);
    if registry.region != *default_region {
        return Err(Error::Invalid(format!(
            "a rule for all regions is set in the default region: use --registry {account}/{default_region}"
        )));
    }
    let unnamed =
        RegistryId { account: account.clone(), region: OTHER_REGIONS.parse().map_err(Error::invalid)? };
    let known = state::document::other_regions(&control.metadata.read_local()?, registry)?;
    for other in known.iter().chain([&unnamed]) {
        if !actor.may(action, other)? {
            actor.require_unless_delegated(action, other, is_delegated)?;
        }
    }
    Ok(())
}
