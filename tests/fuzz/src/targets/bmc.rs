//! The responses of BMCs.

use super::Target;

/// IPMI datagrams, unsigned and correctly signed.
pub const IPMI: Target = Target {
    name: "bmc-ipmi",
    run: kodo_fence::fuzz::ipmi,
    examples: kodo_fence::fuzz::ipmi_examples,
    words: &[&[6, 0, 0xff, 7, 6], &[0xc0], &[0x11], &[0x13], &[0x15], &[4, 0, 0, 0]],
    longest: 1024,
    inputs: 5000,
};

/// Redfish resources and redirects.
pub const REDFISH: Target = Target {
    name: "bmc-redfish",
    run: kodo_fence::fuzz::redfish,
    examples: || {
        [
            r#"{"Members":[{"@odata.id":"/redfish/v1/Systems/1"}]}"#,
            r##"{"PowerState":"On","Actions":{"#ComputerSystem.Reset":{"target":"/reset"}}}"##,
            r#"{"RoleId":"Own","AssignedPrivileges":["Login"],"OemPrivileges":[]}"#,
            r#"{"Oem":{"Hpe":{"Privileges":{"VirtualPowerAndResetPriv":true}}}}"#,
            "https://192.0.2.8:443/redfish/v1/Systems/?a=b",
        ]
        .map(Vec::from)
        .into()
    },
    words: &[b"\\r\\n", b"\\u0020", b"null", b"[]", b"{}", b"//", b"[::1]", b"@", b"#"],
    longest: 2000,
    inputs: 20_000,
};
