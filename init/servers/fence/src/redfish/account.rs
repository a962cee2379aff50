//! Finds out from the account service whether a user may reset systems.
//!
//! Redfish has separate privileges for reading and resetting, so a status proves nothing. Only a
//! clear statement of the BMC counts; the result never keeps a command from being tried.

use serde_json::Value;

use super::http::Client;
use super::{fetch, link, members};
use crate::{Error, Permission};

const ACCOUNTS: &str = "/redfish/v1/AccountService/Accounts";
/// Accounts that are searched for the user. BMCs have 12 to 16.
const SEARCHED: usize = 32;
/// The standard privileges that allow a reset.
const RESETS: [&str; 2] = ["ConfigureComponents", "OperateSystems"];

/// Finds the account of `user`, and returns its permission.
pub(super) fn permission(client: &Client<'_>, user: &str) -> Result<Permission, Error> {
    for mut path in members(&fetch(client, &mut ACCOUNTS.to_owned())?)?.into_iter().take(SEARCHED) {
        let account = match fetch(client, &mut path) {
            // Most users may read only their own account.
            Err(Error::Forbidden | Error::Status(_)) => continue,
            account => account?,
        };
        if account["UserName"] == user {
            let role =
                link(&account["Links"]["Role"]).and_then(|mut path| fetch(client, &mut path));
            return Ok(of(&account, &role.unwrap_or_default()));
        }
    }
    Ok(Permission::Unknown)
}

/// The permission of an account. `role` is null if it could not be read.
pub(super) fn of(account: &Value, role: &Value) -> Permission {
    let known = |granted| if granted { Permission::Granted } else { Permission::Denied };
    // iLO has privileges for each account, and reports only a similar standard role.
    let ilo = ["Hpe", "Hp"].map(|vendor| &account["Oem"][vendor]["Privileges"]);
    if let Some(granted) =
        ilo.iter().find_map(|privileges| privileges["VirtualPowerAndResetPriv"].as_bool())
    {
        return known(granted);
    }
    let assigned = role["AssignedPrivileges"].as_array();
    let resets =
        assigned.map(|all| all.iter().any(|privilege| RESETS.iter().any(|name| privilege == name)));
    let has_vendor_privileges =
        role["OemPrivileges"].as_array().is_some_and(|privileges| !privileges.is_empty());
    match (resets, account["RoleId"].as_str()) {
        (Some(true), _) | (None, Some("Administrator" | "Operator")) => Permission::Granted,
        (_, Some("ReadOnly" | "NoAccess")) => Permission::Denied,
        (Some(false), _) if !has_vendor_privileges => Permission::Denied,
        _ => Permission::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn permission_is_unknown_unless_the_bmc_states_it() {
        let ilo = json!({ "Hpe": { "Privileges": { "VirtualPowerAndResetPriv": true } } });
        let vendor = json!({ "AssignedPrivileges": ["Login"], "OemPrivileges": ["Power"] });
        for (account, role, expected) in [
            (json!({ "RoleId": "ReadOnly" }), Value::Null, Permission::Denied),
            (json!({ "RoleId": "Operator" }), Value::Null, Permission::Granted),
            (json!({ "RoleId": "ReadOnly", "Oem": ilo }), Value::Null, Permission::Granted),
            (json!({ "RoleId": "Custom" }), Value::Null, Permission::Unknown),
            (json!({ "RoleId": "Custom" }), vendor, Permission::Unknown),
        ] {
            assert_eq!(of(&account, &role), expected, "{account} {role}");
        }
    }
}
