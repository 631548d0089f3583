//! Recovery from a lost quorum, a lost index or the loss of everything.
