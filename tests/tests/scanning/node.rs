//! Tests images with packages for Node.js.

use serde_json::json;

use crate::scanning::image::Layer;
use crate::scanning::known::check;

#[test]
fn packages_of_an_application_have_what_is_known_of_them() {
    let at = |name: &str| format!("app/node_modules/{name}");
    let layer = Layer::new()
        .npm("lodash", "4.17.4", &at("lodash"))
        .npm("handlebars", "4.0.11", &at("handlebars"))
        .npm("moment", "2.18.0", &at("moment"))
        .npm("marked", "0.3.6", &at("marked"))
        .npm("ws", "3.3.0", &at("ws"));
    let packages = [
        "npm lodash 4.17.4",
        "npm handlebars 4.0.11",
        "npm moment 2.18.0",
        "npm marked 0.3.6",
        "npm ws 3.3.0",
    ];
    check(&[layer.gzip()], &packages);
}

#[test]
fn a_package_in_a_package_counts_by_itself() {
    let layer = Layer::new()
        .npm("axios", "0.18.0", "app/node_modules/axios")
        .npm("minimist", "0.0.8", "app/node_modules/axios/node_modules/minimist")
        .npm("jquery", "3.3.1", "app/node_modules/jquery");
    check(&[layer.gzip()], &["npm axios 0.18.0", "npm minimist 0.0.8", "npm jquery 3.3.1"]);
}

#[test]
fn links_of_pnpm_count_no_package_twice() {
    let layer = Layer::new()
        .npm("minimist", "0.0.8", "app/node_modules/.pnpm/minimist@0.0.8/node_modules/minimist")
        .link("app/node_modules/minimist", ".pnpm/minimist@0.0.8/node_modules/minimist");
    check(&[layer.gzip()], &["npm minimist 0.0.8"]);
}

#[test]
fn a_lock_file_counts_where_nothing_is_installed() {
    let lock = json!({"lockfileVersion": 3, "packages": {
        "": {"name": "app", "version": "1.0.0"},
        "node_modules/lodash": {"version": "4.17.20"},
        "node_modules/minimist": {"version": "0.0.8", "dev": true},
    }});
    let locked = Layer::new().file("app/package-lock.json", lock.to_string()).gzip();
    check(std::slice::from_ref(&locked), &["npm lodash 4.17.20"]);
    let installed = Layer::new().npm("lodash", "4.17.4", "app/node_modules/lodash").gzip();
    check(&[locked, installed], &["npm lodash 4.17.4"]);
}

#[test]
fn a_package_outside_of_node_modules_is_source_code() {
    check(&[Layer::new().npm("lodash", "4.17.4", "src/lodash").gzip()], &[""; 0]);
}
