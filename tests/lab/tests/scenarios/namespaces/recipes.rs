//! Recipes without machines: their real roots, confined as on a node, in a separate
//! network namespace. The test plays the supervisor, and the clients are those of the host.

mod applications;
mod mariadb;
mod node;
mod postgresql;

const PASSWORD: &str = "kodo-example";
