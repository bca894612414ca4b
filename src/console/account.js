// Lets users sign in and out, and shows in the header who is signed in on which node.

import { signIn, signOut, user } from "./api.js";
import { ask } from "./dialog.js";
import { button, h } from "./dom.js";
import { nodeName, readCluster } from "./freshness.js";
import { hasAuthentication, loadPermissions, mayBeRoot } from "./permissions.js";
import { redraw } from "./redraw.js";

let login = null; // the dialog, once a request has needed credentials

function drawAccount() {
  const action = user() ? button("Sign out", askToSignOut, { class: "link" }) : (hasAuthentication() || login) && button("Sign in", () => askToSignIn(), { class: "link" });
  redraw(document.getElementById("who"), h("span", {}, [user(), nodeName()].filter(Boolean).join(" · ")), action);
  document.querySelector("header a[href='#/load']").hidden = !mayBeRoot();
}

/** Reads the node's name and the user's permissions. If that fails, the previous ones stay, and the page's own requests say why. */
export async function loadAccount(signal) {
  await Promise.allSettled([readCluster(signal), loadPermissions(signal)]);
  drawAccount();
}

function askToSignIn(reason) {
  if (login?.open) return;
  const name = h("input", { name: "username", autocomplete: "username", required: true, value: user() ?? "" });
  const password = h("input", { name: "password", type: "password", autocomplete: "current-password" });
  const submit = async () => {
    await signIn(name.value, password.value);
    dispatchEvent(new Event("signed-in"));
  };
  login = ask("Sign in", [h("label", {}, "User", name), h("label", {}, "Password", password)], { action: ["Sign in", submit] });
  if (reason) login.querySelector(".problem").textContent = reason;
}

function askToSignOut() {
  const text = "This browser forgets your auth token, but the cluster can't revoke a single token. A copy of it would work until it expires, " +
    "by default five minutes after its last use.";
  const submit = () => {
    signOut();
    location.reload();
  };
  ask("Sign out?", h("p", {}, text), { action: ["Sign out", submit] });
}

addEventListener("credentials-needed", ({ detail }) => {
  askToSignIn(user() && detail.message);
  drawAccount();
});
