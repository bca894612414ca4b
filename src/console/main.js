// Selects the page by the URL fragment.
//
// Each page has a function open(element), which builds the page, and returns a function show(address, signal, account). `address` is the
// rest of the fragment, and `signal` is aborted when that changes. The promise `account` resolves once the user's permissions are loaded.
// The elements stay from one address to the next, and so does the focus.

import { loadAccount } from "./account.js";
import { hasDraft, leaveDialogs } from "./dialog.js";
import { probeForever, reportPoll } from "./freshness.js";
import { readClusterForever } from "./members.js";
import * as cluster from "./cluster.js";
import * as keys from "./keys.js";
import * as live from "./live.js";
import * as load from "./load.js";

const pages = { cluster, keys, live, load };
const main = document.getElementById("page");
let page = {};
let shown = new AbortController();
let shownUrl = location.href;

function showPage() {
  const [, wanted, address = ""] = /^#\/(\w+)\/?(.*)$/.exec(location.hash) ?? [];
  const name = Object.hasOwn(pages, wanted) ? wanted : "cluster";
  shown.abort();
  shown = new AbortController();
  shownUrl = location.href;
  if (page.name !== name) {
    for (const link of document.querySelectorAll("header nav a")) link.ariaCurrent = link.hash === `#/${name}` ? "page" : null;
    main.replaceChildren();
    main.className = name;
    reportPoll(null);
    page = { name, show: pages[name].open(main), account: loadAccount() };
  }
  page.show(address, shown.signal, page.account);
}

addEventListener("hashchange", async () => {
  const wanted = location.href;
  const asks = hasDraft();
  if (asks) history.pushState(null, "", shownUrl); // a page can't prevent Back, only take it back
  if (!(await leaveDialogs())) return;
  if (asks) history.replaceState(null, "", wanted);
  showPage();
});

addEventListener("signed-in", () => {
  page.account = loadAccount();
  showPage();
});

probeForever();
readClusterForever();
showPage();
