//! The files on the operator's host.

pub(crate) mod api_certificates;
pub(crate) mod cluster_file;
pub(crate) mod file;
pub(crate) mod secret_files;
pub(crate) mod tools;
