//! Damage to a directory node's folder, and replicas that disagree.
