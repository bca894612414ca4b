// Selects the page by the URL fragment, and lets users sign in and out.

import { get, signIn, signOut, user } from "./api.js";
import { ask, button, h } from "./dom.js";
import * as cluster from "./cluster.js";
import * as keys from "./keys.js";
import * as live from "./live.js";
import * as load from "./load.js";

const pages = { cluster, keys, live, load };
const main = document.getElementById("page");
const who = document.getElementById("who");
let shown = new AbortController();
let asking = false;

async function showUser() {
  const node = await get("/v1/cluster").then((state) => state.node_id, () => "");
  const leave = user() && button("Sign out", () => {
    signOut();
    location.reload();
  }, { class: "link" });
  who.replaceChildren(...[user(), user() && " · ", node, " ", leave].filter(Boolean));
}

function showPage() {
  const [, name, rest = ""] = /^#\/(\w+)\/?(.*)$/.exec(location.hash) ?? [null, "cluster"];
  const page = pages[name] ?? cluster;
  for (const link of document.querySelectorAll("header nav a")) {
    if (link.hash === `#/${name}`) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  shown.abort();
  shown = new AbortController();
  main.replaceChildren();
  main.className = name;
  page.show(main, rest, shown.signal);
}

addEventListener("credentials-needed", ({ detail }) => {
  if (asking) return;
  asking = true;
  const name = h("input", { name: "username", autocomplete: "username", required: true, value: user() ?? "" });
  const password = h("input", { name: "password", type: "password", autocomplete: "current-password" });
  const fields = [h("label", {}, "User", name), h("label", {}, "Password", password)];
  const dialog = ask("Sign in", fields, [["Sign in", async () => {
    await signIn(name.value, password.value);
    asking = false;
    showUser();
    showPage();
  }]]);
  dialog.addEventListener("close", () => (asking = false));
  if (user()) dialog.querySelector(".problem").textContent = detail.message;
});

addEventListener("hashchange", showPage);
showUser();
showPage();
