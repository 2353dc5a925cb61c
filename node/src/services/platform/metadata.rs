//! Changes users and ACLs through this broker, as any admin client does.

use std::rc::Rc;

use highwater_client_machine::{Client, Target, admin};
use highwater_client_session::Session;
use highwater_core::metadata::Image;
use highwater_http::Caller;
use highwater_rest::{Failure, Host};
use highwater_wire::AlterUserScramCredentialsRequest;
use highwater_wire::create_acls::AclCreation;
use highwater_wire::delete_acls::DeleteAclsFilter;

use super::invitation;

/// In a filter, the code that matches any resource type, pattern type, operation or permission.
const ANY: i8 = 1;

pub(super) struct Writer {
    session: Session,
    /// This broker, whose metadata has a change when it responds.
    target: Target,
}

impl Writer {
    /// A client with the permissions of `caller`, or else of the node.
    pub fn new(host: &Rc<dyn Host>, caller: Option<&Caller>) -> Self {
        let mut config = highwater_rest::client_config(&**host);
        config.client_id = crate::audit::PLATFORM_CLIENT_ID.to_owned();

        let session = match caller {
            Some(caller) => highwater_rest::open_session(host, caller, &config),
            None => Session::new(host.clone(), Client::new(&config), host.transport()),
        };
        Self { session, target: Target::Broker(host.image().broker_config().node_id) }
    }

    pub async fn alter_users(&mut self, request: AlterUserScramCredentialsRequest) -> Result<(), Failure> {
        let results = self.session.call(self.target.clone(), request).await?.results;
        results.iter().try_for_each(|result| Failure::check(result.error_code, result.error_message.as_deref()))
    }

    pub async fn delete_user(&mut self, image: &Image, user: &str) -> Result<(), Failure> {
        let mechanisms = invitation::credentials(image, user).map(|credential| credential.hash.code());
        self.alter_users(admin::users::delete(user, mechanisms)).await
    }

    pub async fn create_acls(&mut self, acls: Vec<AclCreation>) -> Result<(), Failure> {
        let results = self.session.call(self.target.clone(), admin::acls::create(acls)).await?.results;
        results.iter().try_for_each(|result| Failure::check(result.error_code, result.error_message.as_deref()))
    }

    /// Deletes a user's ACLs on one name, or else all of them.
    pub async fn delete_acls(&mut self, user: &str, name: Option<String>) -> Result<(), Failure> {
        let filter = DeleteAclsFilter {
            resource_type_filter: ANY,
            resource_name_filter: name,
            pattern_type_filter: ANY,
            principal_filter: Some(format!("User:{user}")),
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
        };
        let results = self.session.call(self.target.clone(), admin::acls::delete(vec![filter])).await?.filter_results;
        results.iter().try_for_each(|result| Failure::check(result.error_code, result.error_message.as_deref()))
    }
}
