//! What operators enter. Each entry is a note whose key begins with its subject and its device.

pub const REASONS: &str = "stops";
pub const SPLITS: &str = "splits";
pub const PRODUCTS: &str = "products";
pub const ORDERS: &str = "orders";
pub const SCRAP: &str = "scrap";

pub const ALL: [&str; 5] = [REASONS, SPLITS, PRODUCTS, ORDERS, SCRAP];
