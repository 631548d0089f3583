//! A directory node or a file server, for code that treats both as a program on a machine.

use std::sync::Arc;

use super::node::SimNode;
use super::server::SimFileServer;
use crate::machine::SimMachine;

#[derive(Clone)]
pub(crate) enum SimMember {
    Node(Arc<SimNode>),
    Server(Arc<SimFileServer>),
}

macro_rules! either {
    ($member:expr, $program:ident => $call:expr) => {
        match $member {
            SimMember::Node($program) => $call,
            SimMember::Server($program) => $call,
        }
    };
}

impl SimMember {
    /// The machine that the member's process runs on. The file servers on the drives of one machine share it.
    pub(crate) fn machine(&self) -> &Arc<SimMachine> {
        match self {
            Self::Node(node) => &node.machine,
            Self::Server(server) => server.chassis(),
        }
    }

    /// The drive that holds the member's data, or else its machine.
    pub(crate) fn drive(&self) -> &Arc<SimMachine> {
        either!(self, program => &program.machine)
    }

    pub(crate) fn is_on(&self, machine: &SimMachine) -> bool {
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

impl From<&Arc<SimNode>> for SimMember {
    fn from(node: &Arc<SimNode>) -> Self {
        Self::Node(Arc::clone(node))
    }
}

impl From<&Arc<SimFileServer>> for SimMember {
    fn from(server: &Arc<SimFileServer>) -> Self {
        Self::Server(Arc::clone(server))
    }
}
