//! The checks of an update, and of the nodes that it affects.
//!
//! | file | contents |
//! |---|---|
//! | `preflight`, `verdict` | the checks of an update that all commands share, and the nodes' verdict among them |
//! | `votes` | refuses a change of the consenters that could stop the channel |
//! | `bft_nodes` | checks the running nodes before a migration to BFT |
//! | `restarts` | the restarts of Fabric's peers that must precede a change |
//! | `msps` | compares the MSPs of a new channel with those of the channel that it copies |

pub(super) mod bft_nodes;
pub(super) mod msps;
pub(super) mod preflight;
pub(super) mod restarts;
pub(super) mod verdict;
pub(super) mod votes;
