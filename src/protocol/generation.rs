//! The HTTP headers in which directory nodes and file servers send their generation, a counter that each disaster
//! recovery raises to exclude the old nodes.
//!
//! A message without these headers belongs to the cluster's first generation. Generations are compared only within one
//! cluster.

use ringmaster_types::{ClusterId, Generation};

/// The sender's generation.
pub const GENERATION: &str = "ringmaster-generation";
/// The cluster that the sender's generation belongs to. Absent until the sender has joined one.
pub const GENERATION_OF: &str = "ringmaster-generation-of";

/// In a file server's response to an operator's probe: the URLs of the directory nodes that it knows, separated by
/// spaces. In a directory node's probe: its own peer URL.
pub const DIRECTORY_NODES: &str = "ringmaster-directory-nodes";

/// The generation and cluster id that a process sends with its messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct GenerationStamp {
    pub cluster_id: Option<ClusterId>,
    pub generation: Generation,
}

impl GenerationStamp {
    pub const fn new(cluster_id: Option<ClusterId>, generation: Generation) -> Self {
        Self { cluster_id, generation }
    }

    /// Reads the headers of a message. Returns `None` if the message names no generation.
    ///
    /// # Errors
    /// When a header is malformed.
    pub fn read<'a>(header: impl Fn(&'static str) -> Option<&'a [u8]>) -> Result<Option<Self>, &'static str> {
        const MALFORMED: &str = "the generation header is malformed";
        let text = |name| header(name).map(|bytes| str::from_utf8(bytes).map_err(|_| MALFORMED)).transpose();
        let Some(generation) = text(GENERATION)? else { return Ok(None) };
        let generation = Generation::parse(generation).ok_or(MALFORMED)?;
        let cluster_id = text(GENERATION_OF)?.map(|id| ClusterId::parse(id).ok_or(MALFORMED)).transpose()?;
        Ok(Some(Self { cluster_id, generation }))
    }

    /// The names and values of the headers. The values are visible ASCII.
    pub fn headers(self) -> impl Iterator<Item = (&'static str, String)> {
        let cluster = self.cluster_id.map(|id| (GENERATION_OF, id.to_string()));
        [(GENERATION, self.generation.to_string())].into_iter().chain(cluster)
    }

    /// Whether the two are known to belong to different clusters.
    pub fn is_foreign_to(self, other: Self) -> bool {
        self.cluster_id.zip(other.cluster_id).is_some_and(|(one, other)| one != other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(headers: &[(&'static str, String)]) -> Result<Option<GenerationStamp>, &'static str> {
        GenerationStamp::read(|name| {
            headers.iter().find(|(known, _)| *known == name).map(|(_, value)| value.as_bytes())
        })
    }

    #[test]
    fn a_malformed_header_is_not_taken_for_an_absent_one() {
        let stamp = GenerationStamp::new(Some(ClusterId(5)), Generation::after(0, 9).expect("a counter is left"));
        assert_eq!(read(&stamp.headers().collect::<Vec<_>>()), Ok(Some(stamp)));
        assert_eq!(read(&[]), Ok(None));
        assert!(read(&[(GENERATION, "1".to_owned())]).is_err());
        assert!(read(&[(GENERATION, "0".to_owned()), (GENERATION_OF, "5".to_owned())]).is_err());
    }
}
