//! The files of the web console, with the manual. `build.rs` lists them. The console's sources are in `src/console/`;
//! `npm run build` there rebuilds them.

use millpond_http::Page;

pub static PAGES: &[Page] = include!(concat!(env!("OUT_DIR"), "/pages.rs"));
