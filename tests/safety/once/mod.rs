//! Every change takes effect once, and only with enough copies and a valid credential.
