// The cluster's name, and the addresses of its nodes, remembered for the time when this page's node is gone.

import { h } from "./dom.js";

/** @import { Cluster, Identity } from "./types.js" */

/** @type {URL | undefined} */
let leader;
/** @type {string[] | undefined} */
let others;

/**
 * The node's `--cluster-name`, or else its address.
 * @param {Identity | null} identity
 */
export function clusterName(identity) {
  return identity?.cluster_name ?? location.host;
}

/** @param {string | null} url The header `lockstead-leader`. */
export function noteLeader(url) {
  if (url && /^https?:/.test(url) && URL.canParse(url)) leader = new URL(url);
}

/** @param {Cluster} cluster */
export function noteMembers(cluster) {
  others = cluster.members
    .filter(({ id }) => id !== cluster.node_id)
    .map(({ api }) => api);
}

/** The other nodes, as `host:port`. A key that may not read the cluster learns only of the leader. */
export function otherNodes() {
  return (
    others ?? (leader && leader.host !== location.host ? [leader.host] : [])
  );
}

/**
 * A link to the present view on another node.
 * @param {string} address
 * @param {string} [label]
 */
export function nodeLink(address, label = address) {
  // Behind a proxy that ends TLS, the page's own scheme is not that of the nodes.
  const scheme = (leader ?? location).protocol;
  return h("a", { href: `${scheme}//${address}/ui${location.hash}` }, label);
}
