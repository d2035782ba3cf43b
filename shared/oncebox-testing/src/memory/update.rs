use std::collections::HashSet;
use std::ops::{Add, Sub};

use aws_sdk_dynamodb::types::AttributeValue;
use bigdecimal::BigDecimal;
use oncebox::dynamodb::Item;

use super::expression::{Parser, Path, Placeholders, Step, check_type, get};
use super::rejection::Rejection;
use super::value::{number, sum};

#[derive(Debug, Default)]
pub(super) struct Update {
    sets: Vec<(Path, Operand)>,
    removes: Vec<Path>,
    adds: Vec<(Path, AttributeValue)>,
    deletes: Vec<(Path, AttributeValue)>,
}

/// The right side of a `SET`.
#[derive(Debug)]
enum Operand {
    Value(AttributeValue),
    Path(Path),
    IfNotExists(Path, Box<Operand>),
    ListAppend(Box<Operand>, Box<Operand>),
    Arithmetic(fn(BigDecimal, BigDecimal) -> BigDecimal, Box<Operand>, Box<Operand>),
}

impl Update {
    pub(super) fn parse(expression: &str, placeholders: &Placeholders) -> Result<Self, Rejection> {
        let mut parser = Parser::new(expression, placeholders)?;
        parser.check_operators(&["+", "-"])?;
        let mut update = Self::default();
        while !parser.is_at_end() {
            let is_first = if parser.take("SET") {
                is_first(&mut update.sets, parser.list(assignment)?)
            } else if parser.take("REMOVE") {
                is_first(&mut update.removes, parser.list(Parser::path)?)
            } else if parser.take("ADD") {
                is_first(
                    &mut update.adds,
                    parser.list(|parser| path_and_value(parser, "ADD", &["N", "SS", "NS", "BS"]))?,
                )
            } else if parser.take("DELETE") {
                is_first(
                    &mut update.deletes,
                    parser.list(|parser| path_and_value(parser, "DELETE", &["SS", "NS", "BS"]))?,
                )
            } else {
                return Err(parser.unexpected());
            };
            if !is_first {
                return Err(Rejection::invalid("an update expression has a clause twice"));
            }
        }
        let paths: Vec<&Path> = update.paths().collect();
        let overlap = |one: &Path, other: &Path| one.starts_with(other) || other.starts_with(one);
        if paths.iter().enumerate().any(|(index, one)| paths.iter().skip(index + 1).any(|other| overlap(one, other))) {
            return Err(Rejection::invalid("two paths of the update expression overlap"));
        }
        Ok(update)
    }

    fn paths(&self) -> impl Iterator<Item = &Path> {
        let with_values = self.adds.iter().chain(&self.deletes).map(|(path, _)| path);
        self.sets.iter().map(|(path, _)| path).chain(&self.removes).chain(with_values)
    }

    /// Returns whether the update creates a missing item. One that only takes away does not.
    pub(super) fn creates_item(&self) -> bool {
        !self.sets.is_empty() || !self.adds.is_empty()
    }

    pub(super) fn changes(&self, name: &str) -> bool {
        self.paths().any(|path| matches!(path.first(), Some(Step::Field(field)) if field == name))
    }

    /// Returns the updated item, where every clause reads the item as it was.
    ///
    /// Removals come last and begin with the highest index, so that they do not move each other.
    pub(super) fn apply(&self, item: Item) -> Result<Item, Rejection> {
        let before = AttributeValue::M(item);
        // The new value of each path, or `None` to remove it.
        let mut writes: Vec<(&Path, Option<AttributeValue>)> = self.removes.iter().map(|path| (path, None)).collect();
        for (path, operand) in &self.sets {
            writes.push((path, Some(operand.evaluate(&before)?)));
        }
        for (path, value) in &self.adds {
            writes.push((path, add(get(&before, path), value)?));
        }
        for (path, members) in &self.deletes {
            if let Some(set) = get(&before, path) {
                writes.push((path, change_set(set, members, false)?));
            }
        }
        writes.sort_by_key(|(path, _)| *path);
        let (values, removals): (Vec<_>, Vec<_>) = writes.into_iter().partition(|(_, value)| value.is_some());
        let mut after = before.clone();
        for (path, value) in values {
            write(&mut after, path, value)?;
        }
        for (path, _) in removals.into_iter().rev() {
            match get(&before, path) {
                Some(_) => write(&mut after, path, None)?,
                // Only the parent must exist.
                None => write(&mut before.clone(), path, None)?,
            }
        }
        match after {
            AttributeValue::M(item) => Ok(item),
            _ => Err(invalid_type()),
        }
    }
}

/// Stores a clause, and returns `false` if the expression already had one of this kind.
fn is_first<T>(clause: &mut Vec<T>, parsed: Vec<T>) -> bool {
    std::mem::replace(clause, parsed).is_empty()
}

fn path_and_value(parser: &mut Parser<'_>, clause: &str, types: &[&str]) -> Result<(Path, AttributeValue), Rejection> {
    let path = parser.path()?;
    let value = parser.value()?;
    check_type(clause, &value, types)?;
    Ok((path, value))
}

fn assignment(parser: &mut Parser<'_>) -> Result<(Path, Operand), Rejection> {
    let path = parser.path()?;
    parser.expect("=")?;
    let left = operand(parser)?;
    let combine: fn(BigDecimal, BigDecimal) -> BigDecimal = if parser.take("+") {
        Add::add
    } else if parser.take("-") {
        Sub::sub
    } else {
        return Ok((path, left));
    };
    let right = operand(parser)?;
    left.check_type("arithmetic", "N")?;
    right.check_type("arithmetic", "N")?;
    Ok((path, Operand::Arithmetic(combine, Box::new(left), Box::new(right))))
}

fn operand(parser: &mut Parser<'_>) -> Result<Operand, Rejection> {
    let operand = match parser.take_function() {
        Some("if_not_exists") => {
            let path = parser.path()?;
            parser.expect(",")?;
            Operand::IfNotExists(path, Box::new(parser.nested(operand)?))
        }
        Some("list_append") => {
            let first = parser.nested(operand)?;
            parser.expect(",")?;
            let second = parser.nested(operand)?;
            first.check_type("list_append", "L")?;
            second.check_type("list_append", "L")?;
            Operand::ListAppend(Box::new(first), Box::new(second))
        }
        Some(name) => return Err(Rejection::invalid(format!("{name} is not a function of updates"))),
        None if parser.peek() == "(" => return Err(Rejection::unsupported("parentheses in a SET")),
        None if parser.peek().starts_with(':') => return Ok(Operand::Value(parser.value()?)),
        None => return Ok(Operand::Path(parser.path()?)),
    };
    parser.expect(")")?;
    Ok(operand)
}

impl Operand {
    /// Checks the type of a value in the expression, while attributes are checked when the update is applied.
    fn check_type(&self, operator: &str, allowed: &str) -> Result<(), Rejection> {
        match self {
            Self::Value(value) => check_type(operator, value, &[allowed]),
            _ => Ok(()),
        }
    }

    fn evaluate(&self, item: &AttributeValue) -> Result<AttributeValue, Rejection> {
        match self {
            Self::Value(value) => Ok(value.clone()),
            Self::Path(path) => get(item, path).cloned().ok_or_else(|| {
                Rejection::unfit("the update expression refers to an attribute that does not exist in the item")
            }),
            Self::IfNotExists(path, default) => match get(item, path) {
                Some(stored) => Ok(stored.clone()),
                None => default.evaluate(item),
            },
            Self::ListAppend(first, second) => match (first.evaluate(item)?, second.evaluate(item)?) {
                (AttributeValue::L(first), AttributeValue::L(second)) => {
                    Ok(AttributeValue::L([first, second].concat()))
                }
                _ => Err(invalid_type()),
            },
            Self::Arithmetic(combine, left, right) => match (left.evaluate(item)?, right.evaluate(item)?) {
                (AttributeValue::N(left), AttributeValue::N(right)) => sum(combine(number(&left)?, number(&right)?)),
                _ => Err(invalid_type()),
            },
        }
    }
}

/// Adds to a number or to a set.
fn add(stored: Option<&AttributeValue>, value: &AttributeValue) -> Result<Option<AttributeValue>, Rejection> {
    match (stored, value) {
        (None, value) => Ok(Some(value.clone())),
        (Some(AttributeValue::N(stored)), AttributeValue::N(value)) => sum(number(stored)? + number(value)?).map(Some),
        (Some(stored), members) => change_set(stored, members, true),
    }
}

/// Adds members to a set or removes them, and returns `None` if the set is then empty.
fn change_set(
    set: &AttributeValue,
    members: &AttributeValue,
    is_add: bool,
) -> Result<Option<AttributeValue>, Rejection> {
    fn change<T: Clone + AsRef<[u8]>>(set: &[T], members: &[T], is_add: bool) -> Option<Vec<T>> {
        let given: HashSet<&[u8]> = members.iter().map(AsRef::as_ref).collect();
        let mut changed: Vec<T> = set.iter().filter(|member| !given.contains(member.as_ref())).cloned().collect();
        if is_add {
            changed.extend_from_slice(members);
        }
        (!changed.is_empty()).then_some(changed)
    }
    match (set, members) {
        (AttributeValue::Ss(set), AttributeValue::Ss(members)) => {
            Ok(change(set, members, is_add).map(AttributeValue::Ss))
        }
        (AttributeValue::Ns(set), AttributeValue::Ns(members)) => {
            Ok(change(set, members, is_add).map(AttributeValue::Ns))
        }
        (AttributeValue::Bs(set), AttributeValue::Bs(members)) => {
            Ok(change(set, members, is_add).map(AttributeValue::Bs))
        }
        _ => Err(invalid_type()),
    }
}

/// Replaces or removes the part of `root` at `path`, where an index beyond the end of a list appends.
fn write(root: &mut AttributeValue, path: &[Step], value: Option<AttributeValue>) -> Result<(), Rejection> {
    let invalid = || Rejection::unfit("a path of the update expression does not exist in the item");
    let (last, parents) = path.split_last().ok_or_else(invalid)?;
    let parent = parents.iter().try_fold(root, |value, step| match (value, step) {
        (AttributeValue::M(fields), Step::Field(name)) => fields.get_mut(name),
        (AttributeValue::L(values), Step::Index(index)) => values.get_mut(*index),
        _ => None,
    });
    match (parent.ok_or_else(invalid)?, last, value) {
        (AttributeValue::M(fields), Step::Field(name), Some(value)) => drop(fields.insert(name.clone(), value)),
        (AttributeValue::M(fields), Step::Field(name), None) => drop(fields.remove(name)),
        (AttributeValue::L(values), Step::Index(index), Some(value)) => match values.get_mut(*index) {
            Some(old) => *old = value,
            None => values.push(value),
        },
        (AttributeValue::L(values), Step::Index(index), None) if *index < values.len() => drop(values.remove(*index)),
        (AttributeValue::L(_), Step::Index(_), None) => {}
        _ => return Err(invalid()),
    }
    Ok(())
}

fn invalid_type() -> Rejection {
    Rejection::unfit("an operand of the update expression has the wrong type")
}
