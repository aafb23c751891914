//! Turns the source text of a constant into an amount with its unit.

/// Evaluates and formats an expression. The unit `time` stands for a `Duration`.
pub(super) fn value(expression: &str, unit: &str) -> String {
    let argument = |function: &str| expression.strip_prefix(function)?.strip_suffix(')');
    match (unit, argument("Duration::from_secs("), argument("Duration::from_millis(")) {
        ("time", Some(seconds), _) => amount(evaluate(seconds), "seconds"),
        ("time", _, Some(milliseconds)) => amount(evaluate(milliseconds), "milliseconds"),
        _ => amount(evaluate(expression), unit),
    }
}

/// Evaluates numbers with `*` and `<<`.
fn evaluate(expression: &str) -> u64 {
    if let Some((number, shift)) = expression.split_once(" << ") {
        return evaluate(number) << evaluate(shift);
    }
    let numbers = expression.replace("DAY_MS", "86400000").replace('_', "");
    let factors = numbers.split(" * ").map(str::parse::<u64>);
    factors.product::<Result<u64, _>>().unwrap_or_else(|_| panic!("cannot evaluate {expression}"))
}

/// Formats a number exactly, in the largest unit that divides it.
pub(super) fn amount(number: u64, unit: &str) -> String {
    let scaled = |units: &[(u64, &str)]| {
        let (size, name) = units.iter().find(|(size, _)| number.is_multiple_of(*size)).unwrap();
        let name = if number == *size { name.trim_end_matches('s') } else { name };
        format!("{} {name}", with_commas(number / size))
    };
    match unit {
        "count" => with_commas(number),
        "characters" => scaled(&[(1, "characters")]),
        "bytes" => scaled(&[(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB"), (1, "bytes")]),
        "bytes/s" => amount(number, "bytes") + "/s",
        "days" => scaled(&[(1, "days")]),
        "seconds" => amount(number * 1000, "milliseconds"),
        "milliseconds" => scaled(&[
            (86_400_000, "days"),
            (3_600_000, "hours"),
            (60_000, "minutes"),
            (1000, "seconds"),
            (1, "ms"),
        ]),
        _ => panic!("the unit {unit} does not fit the value {number}"),
    }
}

fn with_commas(number: u64) -> String {
    match number / 1000 {
        0 => number.to_string(),
        thousands => format!("{},{:03}", with_commas(thousands), number % 1000),
    }
}
