//! A schema registry in memory, a clock at zero, and random numbers that repeat.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use highwater_formats::ParsedSchema;
use highwater_formats::framing::SchemaRef;
use highwater_serdes::SerdeError;

use crate::{Environment, Registry};

#[derive(Default)]
pub(super) struct Memory {
    /// Subjects and schemas, by their ids from 1.
    schemas: Mutex<Vec<(String, ParsedSchema)>>,
    draws: AtomicU64,
}

impl Memory {
    fn schemas(&self) -> MutexGuard<'_, Vec<(String, ParsedSchema)>> {
        self.schemas.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Environment for Memory {
    fn now_ms(&self) -> i64 {
        0
    }

    fn random(&self) -> u64 {
        (self.draws.fetch_add(1, Ordering::Relaxed) + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }
}

impl Registry for Memory {
    fn schema(&self, schema: SchemaRef, _: &str) -> Result<ParsedSchema, SerdeError> {
        match self.schemas().iter().zip(1..).find(|(_, id)| schema == SchemaRef::Id(*id)) {
            Some(((_, parsed), _)) => Ok(parsed.clone()),
            None => Err(SerdeError::new(format_args!("there is no schema {schema}"))),
        }
    }

    fn latest(&self, subject: &str) -> Result<Option<i32>, SerdeError> {
        Ok(self.schemas().iter().rposition(|(other, _)| other == subject).map(|at| at as i32 + 1))
    }

    fn ids(&self, subject: &str) -> Result<Vec<i32>, SerdeError> {
        Ok(self.schemas().iter().zip(1..).filter(|((name, _), _)| name == subject).map(|(_, id)| id).collect())
    }

    fn delete(&self, subject: &str) -> Result<(), SerdeError> {
        for (name, _) in self.schemas().iter_mut().filter(|(name, _)| name == subject) {
            name.clear();
        }
        Ok(())
    }

    fn register(&self, subject: &str, schema: &ParsedSchema) -> Result<i32, SerdeError> {
        let mut schemas = self.schemas();
        let text = schema.canonical();
        if let Some(at) = schemas.iter().position(|(name, known)| name == subject && known.canonical() == text) {
            return Ok(at as i32 + 1);
        }

        schemas.push((subject.to_owned(), schema.clone()));
        Ok(schemas.len() as i32)
    }
}
