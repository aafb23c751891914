//! Forms of the settings. Each field knows its argument, so that a form can show the command that does the same.

use crate::commands::quote;
use crate::text::shorten;

#[derive(Debug, PartialEq, Eq)]
pub struct Form {
    /// Value of the parameter and field `do`.
    pub name: &'static str,
    /// `{field}` stands for the value of a field.
    pub(super) title: &'static str,
    pub(super) text: &'static str,
    /// The command without the arguments of the fields, which follow in their order.
    pub(super) command: &'static str,
    pub(super) fields: &'static [Field],
    pub(super) button: &'static str,
    /// Message above the list after the change.
    pub(super) done: &'static str,
    /// Whether the list has a button for the form. Other forms are reached from a row.
    pub(super) is_offered: bool,
    pub(super) is_destructive: bool,
    /// Whether the change can be saved only after its preview.
    pub(super) has_preview: bool,
}

/// Defaults of a form that is reached from a row.
pub(super) const OF_ROW: Form = Form {
    name: "",
    title: "",
    text: "",
    command: "",
    fields: &[],
    button: "Save",
    done: "Saved.",
    is_offered: false,
    is_destructive: false,
    has_preview: false,
};
pub(super) const OFFERED: Form = Form { is_offered: true, ..OF_ROW };
pub(super) const DELETION: Form =
    Form { name: "delete", button: "Delete", done: "Deleted.", is_destructive: true, ..OF_ROW };

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Input {
    /// One line, with the `type` of HTML's `input`.
    Line(&'static str),
    /// Words that spaces or commas separate. The command repeats the argument for each.
    Words,
    Area,
    /// Values with their texts.
    Select(&'static [(&'static str, &'static str)]),
    Checkbox,
    Hidden,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Field {
    pub(super) name: &'static str,
    pub(super) label: &'static str,
    pub(super) input: Input,
    /// Part of the command if the field has a value, for which `{}` stands.
    pub(super) argument: &'static str,
    /// Name with which the command unsets the value if the field is empty. Empty: it then stays as it is.
    pub(super) unset: &'static str,
    pub(super) hint: &'static str,
    pub(super) example: &'static str,
    pub(super) default: &'static str,
    pub(super) is_required: bool,
}

/// Returns an optional line of text whose value is a positional argument.
pub(super) const fn field(name: &'static str, label: &'static str) -> Field {
    let input = Input::Line("text");
    Field {
        name,
        label,
        input,
        argument: "{}",
        unset: "",
        hint: "",
        example: "",
        default: "",
        is_required: false,
    }
}

/// Returns a field whose value comes from the address of the form.
pub(super) const fn hidden(name: &'static str) -> Field {
    field(name, "").input(Input::Hidden)
}

impl Field {
    pub(super) const fn input(self, input: Input) -> Self {
        Self { input, ..self }
    }

    pub(super) const fn argument(self, argument: &'static str) -> Self {
        Self { argument, ..self }
    }

    pub(super) const fn unset(self, unset: &'static str) -> Self {
        Self { unset, ..self }
    }

    pub(super) const fn hint(self, hint: &'static str) -> Self {
        Self { hint, ..self }
    }

    pub(super) const fn example(self, example: &'static str) -> Self {
        Self { example, ..self }
    }

    pub(super) const fn preset(self, default: &'static str) -> Self {
        Self { default, ..self }
    }

    pub(super) const fn required(self) -> Self {
        Self { is_required: true, ..self }
    }

    pub(super) fn is_secret(&self) -> bool {
        self.input == Input::Line("password")
    }
}

/// A field with its value.
pub(super) struct FilledField {
    pub(super) field: &'static Field,
    value: String,
    /// Whether its value is neither an option nor the value of one.
    pub(super) is_positional: bool,
}

impl FilledField {
    /// Returns the value for the page. A password is never sent back.
    pub(super) fn shown(&self) -> &str {
        if self.field.is_secret() { "" } else { &self.value }
    }

    /// Returns the word that stands in the command for a missing value.
    pub(super) fn placeholder(&self) -> String {
        if self.field.is_required { self.field.name.to_uppercase() } else { String::new() }
    }

    /// Returns the field's part of the command, with a space before it. `console.js` does the same while the user types.
    fn argument(&self) -> String {
        let values = match (self.field.input, self.value.as_str()) {
            (_, "") if !self.field.unset.is_empty() => return format!(" --unset {}", self.field.unset),
            (_, "") => vec![self.placeholder()],
            (Input::Words, text) => words(text),
            (_, text) => vec![text.to_owned()],
        };
        let values = values.iter().filter(|value| !value.is_empty() && !self.field.argument.is_empty());
        let write = |value: &String| {
            let separator = if value.starts_with('-') { "={}" } else { " {}" };
            format!(" {}", self.field.argument.replace(" {}", separator).replace("{}", &quote(value)))
        };
        values.map(write).collect()
    }
}

fn words(text: &str) -> Vec<String> {
    let words = text.split(|c: char| c == ',' || c.is_whitespace());
    words.filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// A form with the values of a request.
pub struct FilledForm {
    pub form: &'static Form,
    pub(super) fields: Vec<FilledField>,
}

impl Form {
    /// `find` returns the value of a parameter, if the request has it. Missing ones get their defaults.
    pub fn fill<'a>(&'static self, find: impl Fn(&str) -> Option<&'a str>) -> FilledForm {
        let fill = |(at, field): (usize, &'static Field)| {
            let follows_option = at > 0 && self.fields[at - 1].argument == "--{}";
            let value = find(field.name).unwrap_or(field.default);
            FilledField {
                field,
                is_positional: field.argument == "{}" && !follows_option,
                value: if field.is_secret() { value } else { value.trim() }.replace("\r\n", "\n"),
            }
        };
        FilledForm { form: self, fields: self.fields.iter().enumerate().map(fill).collect() }
    }
}

impl FilledForm {
    /// Returns the value of a field. Empty: it has none.
    pub fn get(&self, name: &str) -> &str {
        self.fields.iter().find(|filled| filled.field.name == name).map_or("", |filled| &filled.value)
    }

    pub fn optional(&self, name: &str) -> Option<String> {
        Some(self.get(name)).filter(|value| !value.is_empty()).map(str::to_owned)
    }

    pub fn words(&self, name: &str) -> Vec<String> {
        words(self.get(name))
    }

    /// Returns the names of the values that the user has emptied, for the `unset` of an update.
    pub fn unset(&self) -> Vec<String> {
        let emptied =
            self.fields.iter().filter(|filled| filled.value.is_empty() && !filled.field.unset.is_empty());
        emptied.map(|filled| filled.field.unset.to_owned()).collect()
    }

    pub fn is_checked(&self, name: &str) -> bool {
        !self.get(name).is_empty()
    }

    pub fn label(&self, name: &str) -> &'static str {
        let field = self.form.fields.iter().find(|field| field.name == name);
        field.map_or("", |field| if field.label.is_empty() { field.name } else { field.label })
    }

    /// Whether the positional arguments must come last, after `--`, since one of them looks like an option.
    fn needs_separator(&self) -> bool {
        self.fields.iter().any(|filled| filled.is_positional && filled.value.starts_with('-'))
    }

    /// Returns a field's part of the command, unless it is in [`Self::last_arguments`].
    pub(super) fn argument(&self, filled: &FilledField) -> String {
        if filled.is_positional && self.needs_separator() { String::new() } else { filled.argument() }
    }

    pub(super) fn last_arguments(&self) -> String {
        let positional = self.fields.iter().filter(|filled| filled.is_positional).map(FilledField::argument);
        if self.needs_separator() { format!(" --{}", positional.collect::<String>()) } else { String::new() }
    }

    pub fn command(&self) -> String {
        let arguments: String = self.fields.iter().map(|filled| self.argument(filled)).collect();
        format!("{}{arguments}{}", self.form.command, self.last_arguments())
    }

    pub(super) fn title(&self) -> String {
        let insert = |title: String, filled: &FilledField| {
            title.replace(&format!("{{{}}}", filled.field.name), &shorten(filled.shown()))
        };
        self.fields.iter().fold(self.form.title.to_owned(), insert)
    }
}
