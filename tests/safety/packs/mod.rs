//! Damage to a file server's folder, and missing mounts.
