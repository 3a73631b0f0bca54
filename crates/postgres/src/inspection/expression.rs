//! Takes apart the expressions in a plan. PostgreSQL prints them with parentheses around every operation.

/// Stands for the array of keys, which is empty while a query is inspected.
pub(super) const PARAMETER: &str = "ANY '{}'";

/// An operand of a concatenation.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Part {
    /// A string constant.
    Text(String),
    /// Anything else, in its [`plain`] form.
    Expression(String),
}

/// The form in which expressions are compared: without outer parentheses, casts to text and quotes around names.
pub(super) fn plain(expression: &str) -> String {
    let expression = unwrapped(expression);
    let is_parameter = expression
        .strip_prefix("ANY ")
        .is_some_and(|array| array.trim_start_matches('(').starts_with("'{}'"));
    if is_parameter { PARAMETER.to_owned() } else { expression.replace('"', "") }
}

/// The pairs of expressions that a condition compares with `=`.
pub(super) fn equalities(condition: &str) -> Vec<(String, String)> {
    let condition = unwrapped(condition);
    for operator in [" AND ", " OR "] {
        if let operands @ [_, _, ..] = split(condition, operator).as_slice() {
            return operands.iter().flat_map(|operand| equalities(operand)).collect();
        }
    }
    match split(condition, " = ").as_slice() {
        [left, right] => vec![(plain(left), plain(right))],
        _ => Vec::new(),
    }
}

/// The operands of `||` or `concat`, or else the expression itself.
pub(super) fn concatenated(expression: &str) -> Vec<Part> {
    let expression = unwrapped(expression);
    let operands = match expression.strip_prefix("concat").and_then(within_parentheses) {
        Some(arguments) => split(arguments, ", "),
        None => split(expression, " || "),
    };
    if operands != [expression] {
        return operands.into_iter().flat_map(concatenated).collect();
    }
    match expression.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\'')) {
        Some(text) => vec![Part::Text(text.replace("''", "'"))],
        None => vec![Part::Expression(plain(expression))],
    }
}

/// The names in front of opening parentheses, without their schemas.
pub(super) fn calls(expression: &str) -> impl Iterator<Item = String> {
    let names =
        expression.match_indices('(').filter_map(|(at, _)| match expression[..at].strip_suffix('"') {
            Some(quoted) => quoted.rsplit('"').next(),
            None => expression[..at].rsplit(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | '$')).next(),
        });
    names.filter(|name| !name.is_empty()).map(str::to_owned)
}

fn unwrapped(mut expression: &str) -> &str {
    while let Some(inner) = within_parentheses(expression)
        .or_else(|| expression.strip_suffix("::text"))
        .or_else(|| expression.strip_suffix("::character varying"))
    {
        expression = inner;
    }
    expression
}

/// The text between the first and the last character, if they are matching parentheses.
fn within_parentheses(text: &str) -> Option<&str> {
    let inner = text.strip_prefix('(')?.strip_suffix(')')?;
    outermost(text).eq([0]).then_some(inner)
}

/// Splits at a separator that is outside all parentheses and quotes.
fn split<'a>(text: &'a str, separator: &str) -> Vec<&'a str> {
    let mut parts = Vec::new();
    let mut start = 0;
    for at in outermost(text) {
        if at >= start && text[at..].starts_with(separator) {
            parts.push(&text[start..at]);
            start = at + separator.len();
        }
    }
    parts.push(&text[start..]);
    parts
}

/// The positions before which all parentheses and quotes are closed.
fn outermost(text: &str) -> impl Iterator<Item = usize> {
    let mut depth = 0;
    let mut quote = None;
    text.char_indices().filter_map(move |(at, character)| {
        let is_outermost = depth == 0 && quote.is_none();
        match (quote, character) {
            (None, '\'' | '"') => quote = Some(character),
            (None, '(') => depth += 1,
            (None, ')') => depth -= 1,
            (Some(open), _) if open == character => quote = None,
            _ => {}
        }
        is_outermost.then_some(at)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operators_and_parentheses_in_quotes_are_text() {
        let text = |text: &str| Part::Text(text.into());
        let name = |name: &str| Part::Expression(name.into());
        let key = r#"(((p."a || b")::text || ') || ''é'::text) || (p.id)::text)"#;
        assert_eq!(concatenated(key), [name("p.a || b"), text(") || 'é"), name("p.id")]);
        assert_eq!(concatenated("concat(a, ', ', lower(b))"), [name("a"), text(", "), name("lower(b)")]);
        let condition = "((a.x = b.y) AND (a.z <> ' = '::text) AND ((a.w)::text = ANY ('{}'::text[])))";
        assert_eq!(equalities(condition), [("a.x".into(), "b.y".into()), ("a.w".into(), PARAMETER.into())]);
        assert_eq!(calls(r#"(app.f(x) + "G h"(y))"#).collect::<Vec<_>>(), ["f", "G h"]);
    }
}
