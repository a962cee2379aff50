//! Situations that need no booted machine: real programs and this kernel, in namespaces.

mod firewalls;
mod recipes;
mod roots;
mod sites;
