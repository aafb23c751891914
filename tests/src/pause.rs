//! Pauses a server and lets it continue.

use rustix::io::retry_on_intr;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use crate::server::Server;

impl Server {
    /// Stops all threads of the server with SIGSTOP, until [`Server::resume`]. The server must be running.
    pub fn pause(&mut self) {
        let pid = self.signal(Signal::STOP);
        // The threads go on answering requests until one of them gets the processor for the signal.
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        retry_on_intr(|| waitid(WaitId::Pid(pid), options)).expect("the server is a child process");
    }

    /// Lets the server continue after [`Server::pause`].
    pub fn resume(&mut self) {
        self.signal(Signal::CONT);
    }

    fn signal(&mut self, signal: Signal) -> Pid {
        // Safe: the id of a child process is not reused before the parent has waited for it.
        assert!(self.is_running(), "there is no process to signal");
        let pid = i32::try_from(self.pid()).ok().and_then(Pid::from_raw).expect("a process id");
        if let Err(error) = kill_process(pid, signal) {
            panic!("{signal:?}: {error}");
        }
        pid
    }
}
