//! Parses the tables of the API model. Empty lines and lines that begin with `#` are ignored. The others have these
//! forms:
//!
//! ```text
//! Operation | inputs | outputs | exceptions
//! Scalar: kind min..max /pattern/ enum VALUE VALUE
//! List = [Item] min..max
//! Map = map<Key,Value>
//! Structure = member!:Shape member
//! ```
//!
//! Several shapes can share a line, separated by ` ; `. `!` marks a required member. A member without a shape has the
//! shape with its own name in upper camel case. `-` means no members. A scalar without a kind is a string; `string` is
//! written only if there are no constraints. Exceptions are written without their suffix, and some are abbreviated
//! (`Exception::from_table`).

use std::collections::BTreeMap;
use std::sync::LazyLock;

use crate::ecr::exception::Exception;
use crate::ecr::model::{Bounds, Definition, Kind, Member, Model, Pattern, Shape, ShapeId};
use crate::ecr::names::{OperationName, Service};

static ECR: LazyLock<Model> = LazyLock::new(|| parsed(include_str!("ecr.model")));
static ECR_PUBLIC: LazyLock<Model> = LazyLock::new(|| parsed(include_str!("ecr-public.model")));

#[expect(clippy::expect_used, reason = "a table that does not parse fails every test of this module")]
fn parsed(text: &'static str) -> Model {
    parse(text).expect("the tables are well formed")
}

impl Model {
    /// Returns the model of a service. The first call parses it, which takes milliseconds, so nodes call this function
    /// when they start.
    pub fn of(service: Service) -> &'static Self {
        match service {
            Service::Ecr => &ECR,
            Service::EcrPublic => &ECR_PUBLIC,
        }
    }
}

/// Error in a table.
#[derive(Debug, thiserror::Error)]
#[error("{entry}: {reason}")]
pub(super) struct TableError {
    /// The line or shape with the error.
    entry: &'static str,
    reason: &'static str,
}

/// Ids of the shapes by name. Inputs and outputs of operations are not included; their ids follow.
type ShapeIds = BTreeMap<&'static str, ShapeId>;

/// Parses a whole table. All shapes, operations and exceptions in it must be known.
pub(super) fn parse(text: &'static str) -> Result<Model, TableError> {
    let lines = || text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let entries = || lines().filter(|line| !line.contains(" | ")).flat_map(|line| line.split(" ; "));
    let mut ids = ShapeIds::new();
    for (index, entry) in entries().enumerate() {
        let end = entry.find([':', ' ']).ok_or(TableError { entry, reason: "no shape" })?;
        if ids.insert(&entry[..end], ShapeId(index)).is_some() {
            return Err(TableError { entry, reason: "the shape already exists" });
        }
    }
    let mut shapes = entries().map(|entry| shape(entry, &ids)).collect::<Result<Vec<_>, _>>()?;
    let mut operations = BTreeMap::new();
    for line in lines().filter(|line| line.contains(" | ")) {
        let error = |reason| TableError { entry: line, reason };
        let fields: Vec<&str> = line.split(" | ").collect();
        let [name, inputs, outputs, exceptions] = fields[..] else { return Err(error("not four fields")) };
        let mut add = |members| -> Result<ShapeId, TableError> {
            let members = if members == "-" { "" } else { members };
            shapes.push(Shape { name, kind: Kind::Structure(structure(members, &ids)?) });
            Ok(ShapeId(shapes.len() - 1))
        };
        let (input, output) = (add(inputs)?, add(outputs)?);
        let exceptions = exceptions.split(' ').map(Exception::from_table).collect::<Option<_>>();
        let exceptions = exceptions.ok_or(error("unknown exception"))?;
        let key = OperationName::from_wire(name).ok_or(error("unknown operation"))?;
        if operations.insert(key, Definition { input, output, exceptions }).is_some() {
            return Err(error("the operation already exists"));
        }
    }
    Ok(Model::new(shapes, operations))
}

fn shape(entry: &'static str, ids: &ShapeIds) -> Result<Shape, TableError> {
    if let Some((name, definition)) = entry.split_once(": ") {
        let kind = scalar(definition).map_err(|reason| TableError { entry, reason })?;
        return Ok(Shape { name, kind });
    }
    let (name, definition) = entry
        .split_once(" = ")
        .ok_or(TableError { entry, reason: "neither a scalar nor a list, map or structure" })?;
    let id = |shape: &'static str| shape_id(shape, ids);
    let kind = if let Some((item, size)) = definition.strip_prefix('[').and_then(|list| list.split_once(']'))
    {
        let bounds = bounds(size.trim_start()).map_err(|reason| TableError { entry, reason })?;
        Kind::List { bounds, item: id(item)? }
    } else if let Some(pair) = definition.strip_prefix("map<").and_then(|pair| pair.strip_suffix('>')) {
        let (key, value) =
            pair.split_once(',').ok_or(TableError { entry, reason: "not a key and a value" })?;
        Kind::Map { key: id(key)?, value: id(value)? }
    } else {
        Kind::Structure(structure(definition, ids)?)
    };
    Ok(Shape { name, kind })
}

fn structure(members: &'static str, ids: &ShapeIds) -> Result<Vec<Member>, TableError> {
    let member = |entry: &'static str| {
        let (name, shape) = match entry.split_once(':') {
            Some((name, shape)) => (name, Some(shape_id(shape, ids)?)),
            None => (entry, None),
        };
        let (name, required) = match name.strip_suffix('!') {
            Some(name) => (name, true),
            None => (name, false),
        };
        let has_same_name = |(key, _): &(&&'static str, &ShapeId)| {
            key.len() == name.len() && key[1..] == name[1..] && key[..1] == name[..1].to_ascii_uppercase()
        };
        let shape = shape.or_else(|| ids.iter().find(has_same_name).map(|(_, id)| *id));
        let shape = shape.ok_or(TableError { entry, reason: "no shape has this name" })?;
        Ok(Member { name, required, shape })
    };
    members.split_ascii_whitespace().map(member).collect()
}

fn shape_id(shape: &'static str, ids: &ShapeIds) -> Result<ShapeId, TableError> {
    ids.get(shape).copied().ok_or(TableError { entry: shape, reason: "no such shape" })
}

/// Parses `kind min..max /pattern/ enum VALUE VALUE`. Each part is optional.
fn scalar(text: &'static str) -> Result<Kind, &'static str> {
    let (text, values) = match text.split_once("enum ") {
        Some((rest, values)) => (rest.trim_end(), values.split(' ').collect()),
        None => (text, Vec::new()),
    };
    let (text, pattern) = match text.split_once('/') {
        Some((rest, pattern)) => {
            (rest.trim_end(), Some(pattern.strip_suffix('/').ok_or("a pattern without an end")?))
        }
        None => (text, None),
    };
    let (kind, size) = match text.split_once(' ') {
        Some((kind, size)) => (kind, size),
        None if text.contains("..") => ("", text),
        None => (text, ""),
    };
    let bounds = bounds(size)?;
    let has_only_bounds = pattern.is_none() && values.is_empty();
    let has_no_constraint = has_only_bounds && bounds == Bounds::default();
    let pattern = pattern.map(Pattern::new).transpose().map_err(|_| "not a pattern")?;
    match kind {
        "" => Ok(Kind::Text { bounds, pattern, values }),
        "string" if has_no_constraint => Ok(Kind::Text { bounds, pattern, values }),
        "blob" if has_only_bounds => Ok(Kind::Blob { bounds }),
        "integer" if has_only_bounds => Ok(Kind::Integer { bounds }),
        "long" if has_only_bounds => Ok(Kind::Long { bounds }),
        "boolean" if has_no_constraint => Ok(Kind::Boolean),
        "double" if has_no_constraint => Ok(Kind::Double),
        "timestamp" if has_no_constraint => Ok(Kind::Timestamp),
        _ => Err("not a kind, or a constraint that the kind does not take"),
    }
}

/// Parses `min..max`, `min..` or an empty text.
fn bounds(text: &str) -> Result<Bounds, &'static str> {
    if text.is_empty() {
        return Ok(Bounds::default());
    }
    let (min, max) = text.split_once("..").ok_or("not bounds")?;
    let number = |text: &str| text.parse::<i64>().map_err(|_| "not a number");
    let max = if max.is_empty() { None } else { Some(number(max)?) };
    Ok(Bounds { min: Some(number(min)?), max })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_tables_parse_and_no_shape_is_idle() {
        for service in Service::ALL {
            let model = Model::of(service);
            let mut used = std::collections::BTreeSet::new();
            for name in OperationName::ALL {
                for shape in model.input(*name).into_iter().chain(model.output(*name)) {
                    reach(model, shape, &mut used, 0);
                }
            }
            let idle: Vec<_> = model
                .shapes()
                .map(|shape| shape.name)
                .filter(|name| !used.contains(name) && !name.ends_with("Exception"))
                .collect();
            assert!(idle.iter().all(|name| ["ExceptionMessage", "KmsError"].contains(name)), "{idle:?}");
        }
    }

    /// Collects all shapes that a shape contains, and checks that none contains itself.
    fn reach(model: &Model, shape: &Shape, used: &mut std::collections::BTreeSet<&str>, depth: usize) {
        assert!(depth < 12, "{}", shape.name);
        used.insert(shape.name);
        let inner: Vec<ShapeId> = match &shape.kind {
            Kind::List { item, .. } => vec![*item],
            Kind::Map { key, value } => vec![*key, *value],
            Kind::Structure(members) => members.iter().map(|member| member.shape).collect(),
            _ => Vec::new(),
        };
        for id in inner {
            reach(model, model.shape(id), used, depth + 1);
        }
    }

    #[test]
    fn a_malformed_table_says_where() {
        for (table, reason) in [
            ("Lone", "no shape"),
            ("A: string\nA: 1..2", "already"),
            ("A: 1..x", "not a number"),
            ("A: 12", "not a kind"),
            ("A: boolean 1..2", "not a kind"),
            ("A: integer /a/", "not a kind"),
            ("A: /a", "without an end"),
            ("A: /(/", "not a pattern"),
            ("A = [B]", "no such shape"),
            ("A = map<B>", "a key and a value"),
            ("A = b", "no shape has this name"),
            ("PutImage | - | -", "four fields"),
            ("PutImage | - | - | Odd", "exception"),
            ("PutImages | - | - | IP", "unknown operation"),
            ("PutImage | - | - | IP\nPutImage | - | - | IP", "already"),
            ("PutImage | a! | - | IP", "no shape has this name"),
        ] {
            let error = parse(table).expect_err(table).to_string();
            assert!(error.contains(reason), "{table}: {error}");
        }
    }
}
