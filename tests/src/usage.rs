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
        let status = self.kernel_file("status");
        let bytes = |field: &str| {
            let kib = status.lines().find_map(|line| line.strip_prefix(field)?.trim().strip_suffix(" kB"));
            let Some(kib) = kib.and_then(|kib| kib.parse::<u64>().ok()) else {
                panic!("the process has ended")
            };
            kib * 1024
        };
        // The name in parentheses may contain spaces, so count the fields after it. User and system time are then the
        // 12th and 13th, in 1/100 s.
        let stat = self.kernel_file("stat");
        let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
        let ticks: u64 = fields.iter().skip(11).take(2).filter_map(|field| field.parse::<u64>().ok()).sum();
        Usage {
            memory: bytes("VmRSS:"),
            anonymous_memory: bytes("RssAnon:"),
            cpu: Duration::from_millis(ticks * 10),
        }
    }

    /// Returns the number of open sockets.
    pub fn sockets(&self) -> usize {
        let Ok(entries) = fs::read_dir(format!("/proc/{}/fd", self.pid())) else { return 0 };
        let links = entries.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
        links.filter(|link| link.to_string_lossy().starts_with("socket:")).count()
    }

    fn kernel_file(&self, name: &str) -> String {
        match fs::read_to_string(format!("/proc/{}/{name}", self.pid())) {
            Ok(text) => text,
            Err(error) => panic!("the process has ended: {error}"),
        }
    }
}
