//! The ids of documents, as repairs compare them.

use highwater_connect_api::repair::Document as Listed;
use highwater_connect_api::{Error, Result};
use mongodb::bson::{Bson, RawDocumentBuf, doc};

use crate::id::ID;
use crate::statement::Statement;

/// A stored document with this id.
pub(crate) fn listed(id: &Bson) -> Result<Listed> {
    let address = RawDocumentBuf::try_from(&doc! { ID: id }).map_err(Error::failed)?;
    Ok(Listed { id: comparable(id), address: address.into_bytes() })
}

/// The id that [`listed`] was given.
pub(crate) fn stored_id(document: &Listed) -> Result<Bson> {
    let mut address = mongodb::bson::Document::from_reader(&document.address[..]).map_err(Error::failed)?;
    address.remove(ID).ok_or_else(|| Error::failed("a listed document has no _id"))
}

/// The id that a statement selects, unless it inserts or selects by other fields.
pub(crate) fn written_id(statement: &Statement) -> Option<Vec<u8>> {
    let id = statement.filter()?.get_document(ID).ok()?.get("$eq").ok()??;
    Some(comparable(&id.try_into().ok()?))
}

/// MongoDB takes numbers of all types for equal, and a document keeps the id with which it was inserted.
fn comparable(id: &Bson) -> Vec<u8> {
    fn text(value: &Bson) -> String {
        match value {
            Bson::Int32(number) => number.to_string(),
            Bson::Int64(number) => number.to_string(),
            Bson::Double(number) => number.to_string(),
            Bson::Decimal128(number) => match number.to_string() {
                digits if digits.contains('.') && !digits.contains('E') => {
                    digits.trim_end_matches('0').trim_end_matches('.').to_owned()
                }
                digits => digits,
            },
            Bson::Document(fields) => {
                fields.iter().map(|(name, value)| format!("{name:?}:({})", text(value))).collect()
            }
            other => format!("{other:?}"),
        }
    }
    text(id).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_equal_if_only_the_types_of_their_numbers_differ() {
        let of = |value: Bson| comparable(&doc! { "id": value }.into());
        for same in [Bson::Int64(10), Bson::Double(10.0), Bson::Decimal128("10.00".parse().unwrap())] {
            assert_eq!(of(same), of(Bson::Int32(10)));
        }
        assert_ne!(of("10".into()), of(Bson::Int32(10)));
    }
}
