// Lets users sign in and out, and shows in the header who is signed in on which node.

import { isSessionExpired, replacePassword, signIn, signOut, user } from "./api.js";
import { ask } from "./dialog.js";
import { button, h } from "./dom.js";
import { isNodeServing } from "./freshness.js";
import { isAnonymousRejected, lastCluster, nodeName, otherMemberLinks, readCluster } from "./members.js";
import { hasAuthentication, loadPermissions, mayBeRoot } from "./permissions.js";
import { redraw } from "./redraw.js";

let login = null; // the dialog
let isComplete = true; // false if the last loadAccount() has failed, and may succeed later

/** If authentication is on, only a certificate can have let a browser without a session read the list of members. */
const usesCertificate = () => !user() && hasAuthentication() && Boolean(lastCluster()) && !isAnonymousRejected();

function drawAccount() {
  const action = (text, onclick) => button(text, onclick, { class: "link", "data-id": text });
  const who = usesCertificate() ? "client certificate" : isSessionExpired() ? `${user()} (expired)` : user();
  redraw(document.getElementById("who"),
    h("span", {}, [who, nodeName()].filter(Boolean).join(" · ")),
    usesCertificate() && action("Use a password", askToSignIn),
    (user() ? isSessionExpired() : isAnonymousRejected()) && action("Sign in", askToSignIn),
    user() && action("Sign out", askToSignOut),
  );
  document.querySelector("header a[href='#/load']").hidden = !mayBeRoot();
}

/** Reads the node's name and the user's permissions. If that fails, the previous ones stay, and the page's own requests say why. */
export async function loadAccount() {
  isComplete = true;
  const results = await Promise.allSettled([readCluster({ isQuiet: true }), replacePassword().then(loadPermissions)]);
  if (results.some(({ reason }) => reason?.status === 0 || reason?.status >= 429)) isComplete = false;
  drawAccount();
}

function askToSignIn() {
  if (login?.open) return;
  const name = h("input", { name: "username", autocomplete: "username", autocapitalize: "off", required: true, value: user() ?? "" });
  const password = h("input", { name: "password", type: "password", autocomplete: "current-password", autofocus: Boolean(user()) });
  const submit = async ({ signal }) => {
    await signIn(name.value, password.value, signal);
    drawAccount();
    dispatchEvent(new Event("signed-in"));
  };
  const reason = isSessionExpired() && h("p", {}, "Your login is no longer valid. Sign in again to continue where you were.");
  login = ask("Sign in", [reason, h("label", {}, "User", name), h("label", {}, "Password", password)], { action: ["Sign in", submit] });
}

function askToSignOut() {
  const others = otherMemberLinks();
  const fields = [
    h("p", {}, `This signs you out of ${nodeName() ?? "this node"}, in this tab. If you have signed in elsewhere, you stay signed in there. That applies to other tabs`,
      others.length > 0 ? [", and to the other members: ", others, "."] : "."),
    h("p", { class: "small" }, "The browser forgets your auth token, but the cluster can't revoke a single token. A copy of it would work until it expires, " +
      "by default five minutes after its last use. If the browser has a client certificate, it keeps that user's permissions."),
  ];
  const submit = () => {
    signOut();
    location.reload();
  };
  ask("Sign out?", fields, { action: ["Sign out", submit] }).querySelector("button.first").focus();
}

addEventListener("credentials-needed", ({ detail }) => {
  if (!detail.isQuiet) askToSignIn();
  drawAccount();
});

// Permissions and tokens need a quorum, which the node may have lacked.
addEventListener("members", () => {
  if (!isComplete && isNodeServing()) loadAccount();
  drawAccount();
});
