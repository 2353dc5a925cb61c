//! Finds the structures that Java runs differently from the library.
//!
//! * Java ends a repetition at the first round that matches nothing, and keeps the groups of that round.
//! * Java does not reset a group when it backtracks out of a look-around, an atomic group or a repeated group that has
//!   no choices.
//!
//! Where that can change the match, the pattern is refused. Where it can change only a group, reading that group is.

use fancy_regex::{Assertion, Expr, LookAround};

use crate::{Error, Result};

const IN_EMPTY_ROUND: &str = "in a repetition of something that can be empty";
const AFTER_BACKTRACKING: &str = "in an optional or repeated part with look-around, an atomic group or nested groups";
const IN_LOOK_BEHIND: &str = "in a look-behind of varying length";

/// For each group, starting with group 0, why it cannot be read.
pub(crate) type Unreadable = Vec<Option<&'static str>>;

/// What encloses a part of a pattern.
#[derive(Clone, Copy, Default)]
struct Place {
    /// A match may pass it by.
    is_optional: bool,
    is_repeated: bool,
    /// Java keeps its groups when it backtracks.
    keeps_groups: bool,
    /// Java takes the first way to match it.
    is_in_fixed_round: bool,
    is_in_look_behind: bool,
    unreadable: Option<&'static str>,
}

/// Reviews the outline of a pattern.
pub(crate) fn review(outline: &str) -> Result<Unreadable> {
    let tree = Expr::parse_tree(outline).map_err(|error| match error {
        fancy_regex::Error::ParseError(_, fancy_regex::ParseError::TargetNotRepeatable) => repeated_anchor(),
        error => Error::from_library(error),
    })?;
    let mut groups = vec![None];
    visit(&tree.expr, Place::default(), &mut groups)?;
    Ok(groups)
}

fn visit(expr: &Expr, mut place: Place, groups: &mut Unreadable) -> Result<()> {
    match expr {
        Expr::Group(_) => {
            let may_be_stale = place.keeps_groups && place.is_optional;
            groups.push(place.unreadable.or(may_be_stale.then_some(AFTER_BACKTRACKING)));
        }
        Expr::Alt(_) => place.is_optional = true,
        Expr::Repeat { .. } => return visit_repetition(expr, place, groups),
        Expr::AtomicGroup(_) if place.is_in_look_behind => {
            return Err(Error::unsupported("an atomic group or a possessive quantifier in a look-behind"));
        }
        Expr::LookAround(body, kind) => place = inside_look_around(place, body, *kind)?,
        // Java makes each round of `(a*b?){2}+` atomic, and the library only all of them.
        Expr::AtomicGroup(body) if matches!(&**body, Expr::Repeat { child, lo: 2.., .. } if !is_fixed(child)) => {
            return Err(Error::unsupported("a possessive count above 1 on a group with choices"));
        }
        Expr::AtomicGroup(_) => place.keeps_groups = true,
        Expr::GeneralNewline { .. } if place.is_in_fixed_round || place.is_in_look_behind => {
            return Err(Error::unsupported(r"\R in a repeated group or a look-behind"));
        }
        Expr::Backref { .. } if place.is_in_look_behind => {
            return Err(Error::invalid("a look-behind has a backreference"));
        }
        Expr::Backref { group, .. } => {
            if let Some(Some(reason)) = groups.get(*group) {
                return Err(Error::UnreadableGroup(*group, reason));
            }
        }
        _ => {}
    }
    expr.children_iter().try_for_each(|child| visit(child, place, groups))
}

fn inside_look_around(mut place: Place, body: &Expr, kind: LookAround) -> Result<Place> {
    place.keeps_groups = true;
    place.is_optional |= matches!(kind, LookAround::LookAheadNeg | LookAround::LookBehindNeg);
    place.is_in_look_behind = matches!(kind, LookAround::LookBehind | LookAround::LookBehindNeg);
    if place.is_in_look_behind && !is_fixed(body) {
        // The library gets these wrong, unless they are in an alternative of fixed length, as in `(?<=\b|,)`.
        let looks_around = |part: &Expr| matches!(part, Expr::LookAround(..) | Expr::Assertion(Assertion::EndText));
        let alternatives = if let Expr::Alt(alternatives) = body { alternatives } else { std::slice::from_ref(body) };
        if alternatives.iter().any(|it| !is_fixed(it) && it.has_descendant_or_self(looks_around)) {
            return Err(Error::unsupported(format_args!(r"$, \b or look-around {IN_LOOK_BEHIND}")));
        }
        place.unreadable = Some(IN_LOOK_BEHIND);
    }
    Ok(place)
}

fn visit_repetition(repetition: &Expr, mut place: Place, groups: &mut Unreadable) -> Result<()> {
    let Expr::Repeat { child, lo, hi, .. } = repetition else { return Ok(()) };
    if !can_consume(child) {
        return Err(repeated_anchor());
    }
    if place.is_in_look_behind && (*hi == usize::MAX || ((*lo, *hi) != (0, 1) && !is_fixed(child))) {
        return Err(Error::unsupported("a look-behind without an obvious maximum length"));
    }
    if *hi == 0 && child.has_descendant_or_self(|part| matches!(part, Expr::Group(_))) {
        return Err(Error::unsupported("a group with the count {0}"));
    }

    place.is_optional |= lo != hi;
    if matches!(**child, Expr::GeneralNewline { .. }) && !place.is_in_look_behind {
        return Ok(());
    }
    if (*lo, *hi) == (0, 1) {
        return visit(child, place, groups);
    }

    if can_be_empty(child) {
        if prefers_empty(child) || (*lo > 1 && child.has_descendant_or_self(is_conditional)) {
            return Err(Error::unsupported("a repetition of something that may prefer to be empty, as in (a*?)+"));
        }
        place.unreadable = Some(IN_EMPTY_ROUND);
    }

    let mut inside = Place { is_repeated: true, ..place };
    if !is_fixed(child) {
        return visit(child, inside, groups);
    }
    inside.is_in_fixed_round = true;
    inside.keeps_groups = true;
    let Expr::Group(body) = &**child else { return visit(child, inside, groups) };

    // Java resets the repeated group itself, but an outer repetition may leave it with the text of an earlier round.
    let may_be_stale = (place.keeps_groups && place.is_optional) || (place.is_repeated && lo != hi);
    groups.push(place.unreadable.or(may_be_stale.then_some(AFTER_BACKTRACKING)));
    visit(body, inside, groups)
}

fn repeated_anchor() -> Error {
    Error::unsupported("a quantifier on an anchor, a look-around or an empty group")
}

/// Whether it depends on the text around it if this part can be empty.
fn is_conditional(expr: &Expr) -> bool {
    matches!(expr, Expr::Assertion(_) | Expr::LookAround(..) | Expr::AtomicGroup(_) | Expr::Backref { .. })
}

/// Whether it has no alternatives and no varying counts, outside of look-around.
fn is_fixed(expr: &Expr) -> bool {
    match expr {
        Expr::Alt(_) => false,
        Expr::Repeat { lo, hi, .. } if lo != hi => false,
        Expr::LookAround(..) => true,
        _ => expr.children_iter().all(is_fixed),
    }
}

fn can_consume(expr: &Expr) -> bool {
    match expr {
        Expr::Any { .. } | Expr::GeneralNewline { .. } | Expr::Backref { .. } => true,
        Expr::LookAround(..) | Expr::Repeat { hi: 0, .. } => false,
        _ => expr.children_iter().any(can_consume),
    }
}

fn can_be_empty(expr: &Expr) -> bool {
    match expr {
        Expr::Any { .. } | Expr::GeneralNewline { .. } => false,
        Expr::LookAround(..) | Expr::Repeat { lo: 0, .. } => true,
        Expr::Alt(alternatives) => alternatives.iter().any(can_be_empty),
        _ => expr.children_iter().all(can_be_empty),
    }
}

/// Whether it may try to match nothing before it tries to match something.
fn prefers_empty(expr: &Expr) -> bool {
    match expr {
        Expr::LookAround(..) => false,
        _ if !can_be_empty(expr) => false,
        Expr::Repeat { lo, hi, greedy: false, .. } if lo != hi => true,
        Expr::Alt(alternatives) => {
            let mut behind_empty = alternatives.iter().skip_while(|it| !can_be_empty(it)).skip(1);
            behind_empty.any(can_consume) || alternatives.iter().any(prefers_empty)
        }
        _ => expr.children_iter().any(prefers_empty),
    }
}
