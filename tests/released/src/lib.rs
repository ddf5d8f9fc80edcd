//! Every public item, field and method of the first release. A compile error here indicates a breaking change:
//! keep the old name beside the new one. Nothing is removed from these files; a release may add to them.

#![allow(deprecated, irrefutable_let_patterns, unused_imports, reason = "old names stay usable, and only their presence counts")]

mod client;
mod ordain_agent;
mod sdk;
mod services;
