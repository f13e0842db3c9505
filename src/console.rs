//! The files of the web console. Their sources are in `src/console/`; `npm run build` there rebuilds them.

use millpond_http::Page;

pub const PAGES: [Page; 3] = [
    Page {
        name: "index.html",
        media_type: "text/html; charset=utf-8",
        content: include_bytes!("console/built/index.html"),
    },
    Page {
        name: "app.js",
        media_type: "text/javascript; charset=utf-8",
        content: include_bytes!("console/built/app.js"),
    },
    Page { name: "app.css", media_type: "text/css; charset=utf-8", content: include_bytes!("console/built/app.css") },
];
