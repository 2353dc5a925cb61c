//! Asserts the invariants of each image once, however many inputs it stays current for.

use std::cell::RefCell;
use std::sync::Arc;

use highwater_metadata::Image;

/// The image that was checked last. It is shared while it is held here, so every change produces another allocation.
#[derive(Default)]
pub(super) struct CheckedImage(RefCell<Option<Arc<Image>>>);

impl CheckedImage {
    pub(super) fn check(&self, image: &Arc<Image>) {
        let mut checked = self.0.borrow_mut();
        if !checked.as_ref().is_some_and(|checked| Arc::ptr_eq(checked, image)) {
            image.check();
            *checked = Some(Arc::clone(image));
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_base::ids::TopicId;
    use highwater_metadata::record::{Record, TopicRecord};

    use super::*;

    #[test]
    #[should_panic(expected = "topic empty has partitions")]
    fn an_image_that_changes_at_the_same_offset_is_checked_again() {
        let mut image = Arc::new(Image::new(Arc::default()));
        let checked = CheckedImage::default();
        checked.check(&image);

        let offset = image.offset();
        let topic = TopicRecord { topic_id: TopicId(7).into(), name: "empty".to_owned() };
        Arc::make_mut(&mut image).apply(offset, &Record::Topic(topic));
        checked.check(&image);
    }
}
