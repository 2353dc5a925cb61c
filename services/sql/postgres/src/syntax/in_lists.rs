//! The parser takes `IN ((SELECT 1), 2)` for a subquery in two pairs of parentheses, and fails at the comma.

use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

/// Puts each subquery that starts an `IN` list into a call of `coalesce`, which has the same value.
pub(super) fn wrap_first_subqueries(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut starts = Vec::new();
    let mut ends = Vec::new();
    let (positions, visible): (Vec<_>, Vec<_>) = tokens
        .iter()
        .map(|token| &token.token)
        .enumerate()
        .filter(|(_, token)| !matches!(token, Token::Whitespace(_)))
        .unzip();

    let mut open = Vec::new();
    for (index, token) in visible.iter().enumerate() {
        if **token == Token::LParen {
            open.push(index);
        } else if **token == Token::RParen
            && let Some(start) = open.pop()
            && let [.., Token::Word(before), Token::LParen] = &visible[..start]
            && before.keyword == Keyword::IN
            && matches!(visible[start + 1], Token::Word(word) if matches!(word.keyword, Keyword::SELECT | Keyword::WITH))
            && !matches!(visible.get(index + 1), Some(Token::RParen | Token::Word(_)))
        {
            starts.push(positions[start]);
            ends.push(positions[index]);
        }
    }
    starts.sort_unstable();

    let mut wrapped = Vec::with_capacity(tokens.len());
    for (position, token) in tokens.into_iter().enumerate() {
        if starts.binary_search(&position).is_ok() {
            wrapped.extend([TokenWithSpan::new(Token::make_word("coalesce", None), token.span), token.clone()]);
        } else if ends.binary_search(&position).is_ok() {
            wrapped.push(token.clone());
        }
        wrapped.push(token);
    }
    wrapped
}
