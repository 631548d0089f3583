//! Safe mode, and the evidence that every erasure needs.
