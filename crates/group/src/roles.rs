//! What a process tells its key-value groups about itself: its machine, that it leaves, listens or runs programs.

use std::sync::{Arc, Weak};

use groupcache_key_value::program::Interpreter;
use groupcache_key_value::{Engine, Role};
use parking_lot::Mutex;

/// The role of a process, and the groups that follow it.
///
/// Internal: shared between this project's crates, with no stable API.
#[derive(Clone, Default)]
pub struct Roles(Arc<Mutex<RolesState>>);

#[derive(Default)]
struct RolesState {
    role: Role,
    listeners: usize,
    interpreter: Option<Weak<dyn Interpreter>>,
    groups: Vec<Weak<Engine>>,
}

/// While it exists, this node learns of all writes to key-value groups, which it would not otherwise.
pub struct Listening(Roles);

impl std::fmt::Debug for Listening {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Listening")
    }
}

impl Roles {
    pub(crate) fn add(&self, group: &Arc<Engine>) {
        let mut state = self.0.lock();
        group.set_role(state.role.clone());
        if let Some(interpreter) = &state.interpreter {
            group.set_interpreter(interpreter.clone());
        }
        state.groups.retain(|group| group.strong_count() > 0);
        state.groups.push(Arc::downgrade(group));
    }

    /// Names the machine of this process, so that the replicas of a key are placed on different ones.
    pub fn set_machine(&self, machine: &str) {
        self.change(|state| state.role.machine = machine.into());
    }

    /// The machine of this process; empty if it was not named.
    #[must_use]
    pub fn machine(&self) -> Arc<str> {
        self.0.lock().role.machine.clone()
    }

    /// Lets the groups run the programs of other nodes, for as long as the interpreter exists. Call it only once.
    pub fn set_interpreter(&self, interpreter: &Arc<dyn Interpreter>) {
        for group in self.change(|state| state.interpreter = Some(Arc::downgrade(interpreter))) {
            group.set_interpreter(Arc::downgrade(interpreter));
        }
    }

    /// Starts to hand the entries over, because this process is about to stop.
    pub fn leave(&self) {
        self.change(|state| state.role.is_leaving = true);
    }

    /// Subscribes to the writes of all nodes, for clients that track keys. They arrive as purges.
    pub async fn listen(&self) -> Listening {
        let groups = self.change(|state| state.listeners += 1);
        let listening = Listening(self.clone());
        futures::future::join_all(groups.iter().map(|group| group.wait_until_listening())).await;
        listening
    }

    fn change(&self, change: impl FnOnce(&mut RolesState)) -> Vec<Arc<Engine>> {
        let mut state = self.0.lock();
        let before = state.role.clone();
        change(&mut state);
        state.role.listens = state.listeners > 0;
        let groups: Vec<_> = state.groups.iter().filter_map(Weak::upgrade).collect();
        if state.role != before {
            groups.iter().for_each(|group| group.set_role(state.role.clone()));
        }
        groups
    }
}

impl Drop for Listening {
    fn drop(&mut self) {
        self.0.change(|state| state.listeners -= 1);
    }
}
