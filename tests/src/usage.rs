//! Measures the memory, processor time and sockets of a server's process through `/proc`.

use std::fs;
use std::time::Duration;

use crate::server::Server;

/// Resources that a process uses.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    /// Resident memory in bytes.
    pub memory: u64,
    /// Resident memory without mapped files, in bytes. The kernel loads and drops their pages at any time.
    pub anonymous_memory: u64,
    /// Processor time of all threads since the start.
    pub cpu: Duration,
}

impl Server {
    /// Returns the memory and processor time of the process. Panics if the process has ended.
    pub fn usage(&self) -> Usage {
        // The name in parentheses may contain spaces, so count the fields after it. User and system time are then the
        // 12th and 13th, in 1/100 s.
        let stat = kernel_file(self.pid(), "stat");
        let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
        let ticks: u64 = fields.iter().skip(11).take(2).filter_map(|field| field.parse::<u64>().ok()).sum();
        Usage {
            memory: status_bytes(self.pid(), "VmRSS:"),
            anonymous_memory: status_bytes(self.pid(), "RssAnon:"),
            cpu: Duration::from_millis(ticks * 10),
        }
    }

    /// Returns the number of open sockets.
    pub fn sockets(&self) -> usize {
        sockets(self.pid())
    }
}

/// Returns a size from `/proc/PID/status`, such as `VmRSS:`, in bytes. Panics if the process has ended.
pub fn status_bytes(pid: u32, field: &str) -> u64 {
    let status = kernel_file(pid, "status");
    let kib = status.lines().find_map(|line| line.strip_prefix(field)?.trim().strip_suffix(" kB"));
    kib.and_then(|kib| kib.parse::<u64>().ok()).expect("a process that runs") * 1024
}

/// Returns the number of open sockets of a process; 0 if it has ended.
pub fn sockets(pid: u32) -> usize {
    let Ok(entries) = fs::read_dir(format!("/proc/{pid}/fd")) else { return 0 };
    let links = entries.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
    links.filter(|link| link.to_string_lossy().starts_with("socket:")).count()
}

fn kernel_file(pid: u32, name: &str) -> String {
    match fs::read_to_string(format!("/proc/{pid}/{name}")) {
        Ok(text) => text,
        Err(error) => panic!("the process has ended: {error}"),
    }
}
