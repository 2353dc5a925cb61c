//! The clients of a secured run: an officer who changes users, ACLs and quotas, and the tenants that those apply to.

mod officer;
mod tenant;

use self::officer::Officer;
use self::tenant::TenantClient;
use super::Client;
use crate::options::Options;
use crate::oracle::access::{ADMINISTRATOR, Tenant};

/// The last one only has the administrator's name.
const TENANTS: [Tenant; 5] = [
    Tenant::Password("alice"),
    Tenant::Password(ADMINISTRATOR),
    Tenant::Certificate("carol"),
    Tenant::Certificate("dave"),
    Tenant::Certificate(ADMINISTRATOR),
];

/// All of them; none unless the run is secured.
pub fn secured(seed: u64, options: &Options) -> Vec<Box<dyn Client>> {
    let Some(access) = options.access else { return Vec::new() };
    let tenants =
        TENANTS.into_iter().zip(3..).map(|(who, stream)| TenantClient::new(who, (seed, stream), options, access));
    let tenants = tenants.map(|tenant| Box::new(tenant) as Box<dyn Client>);
    [Box::new(Officer::new(seed, options, access)) as Box<dyn Client>].into_iter().chain(tenants).collect()
}
