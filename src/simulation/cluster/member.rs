//! A directory node or a file server, for code that treats both as a program on a machine.

use std::sync::Arc;

use super::node::Node;
use super::server::Server;
use crate::machine::Machine;

#[derive(Clone)]
pub(crate) enum Member {
    Node(Arc<Node>),
    Server(Arc<Server>),
}

macro_rules! either {
    ($member:expr, $program:ident => $call:expr) => {
        match $member {
            Member::Node($program) => $call,
            Member::Server($program) => $call,
        }
    };
}

impl Member {
    /// The machine that the member's process runs on. The file servers on the drives of one machine share it.
    pub(crate) fn machine(&self) -> &Arc<Machine> {
        match self {
            Self::Node(node) => &node.machine,
            Self::Server(server) => server.chassis(),
        }
    }

    /// The drive that holds the member's data, or else its machine.
    pub(crate) fn drive(&self) -> &Arc<Machine> {
        either!(self, program => &program.machine)
    }

    pub(crate) fn is_on(&self, machine: &Machine) -> bool {
        [self.machine().address, self.drive().address].contains(&machine.address)
    }

    pub(crate) fn start(&self) {
        either!(self, program => program.start());
    }

    /// Asks the process to stop, and waits until it has ended.
    pub(crate) async fn terminate(&self) {
        either!(self, program => program.terminate().await);
    }

    /// Why the latest process exited by itself, if it did. Only the first call after the exit returns the reason.
    pub(crate) fn take_failure(&self) -> Option<String> {
        either!(self, program => program.take_failure())
    }
}

impl From<&Arc<Node>> for Member {
    fn from(node: &Arc<Node>) -> Self {
        Self::Node(Arc::clone(node))
    }
}

impl From<&Arc<Server>> for Member {
    fn from(server: &Arc<Server>) -> Self {
        Self::Server(Arc::clone(server))
    }
}
