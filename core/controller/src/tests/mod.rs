//! What the controller decides, and what its hosts make of that.

mod clusters;
mod hosts;
mod joins;
mod random_clusters;
mod random_requests;
mod requests;
mod upgrade;
mod voters;
