//! Tests that unmodified clients can log in, push, pull and delete. Most tests use one node, some all nodes of a
//! cluster.
//!
//! `tests/install` installs the clients; a test fails if its client is missing. Section 12 of
//! `specs/oci-registry-api.md` describes the requests of each client. Each test has its own node, home directory and
//! content, so all can run in parallel.

mod attachments;
mod bundles;
mod console;
mod cool_down;
mod cosign;
mod crane;
mod ctr;
mod deltas;
mod docker;
mod helm;
mod mirrors;
mod mixed;
mod nodes;
mod oras;
mod podman;
mod proxy;
mod regctl;
mod registries;
mod sign_on;
mod skopeo;
mod trust;
mod whole_image;

use tests::layout::hello_program;
use tests::sandbox::Sandbox;
use tests::{Server, ServerOptions};

/// Starts a node, and creates a home directory for clients that know its password.
fn setup() -> (Server, Sandbox) {
    let server = Server::start(ServerOptions::default());
    let sandbox = Sandbox::new(&server);
    (server, sandbox)
}

/// Creates a home directory for clients that use a wrong password.
fn stranger(server: &Server) -> Sandbox {
    Sandbox::with_password(server, "not the password")
}

/// Writes a directory from which `docker build` and `podman build` create a unique image that prints
/// [`GREETING`](tests::layout::GREETING).
fn write_build_context(sandbox: &Sandbox) -> String {
    let folder = sandbox.path("context");
    let write = |name: &str, bytes: &[u8]| std::fs::write(folder.join(name), bytes);
    std::fs::create_dir_all(&folder).expect("a folder");
    write("hello", hello_program().expect("a program")).expect("a file");
    write("unique", sandbox.path_text("").as_bytes()).expect("a file");
    // Both builders keep the file mode, and refuse a program that is not executable.
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(folder.join("hello"), mode).expect("permissions");
    // `WORKDIR /` adds an empty layer, because the directory already exists.
    let recipe = "FROM scratch\nCOPY hello unique /\nWORKDIR /\nLABEL area=clients\nCMD [\"/hello\"]\n";
    write("Dockerfile", recipe.as_bytes()).expect("a file");
    sandbox.path_text("context")
}
