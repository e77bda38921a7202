// The options of a retry loop, its default times, and the record of one try. All
// times are in milliseconds.

"use strict";

/**
 * @typedef {import("../protocol/responses.js").Json} Json
 * @typedef {import("../protocol/responses.js").Verdict} Verdict
 * @typedef {import("../transport/address.js").Address} Address
 *
 * @typedef {object} RetryOptions
 * @property {Json} [body] makes it a POST
 * @property {URLSearchParams} [query]
 * @property {Address} [address] where its first try goes. Default: the best one
 * @property {number} [started] when its time began, by performance.now()
 * @property {number} [wait] its time before `timeout` begins
 * @property {boolean} [queues] it waits at a node for a lock, during `wait`
 * @property {string} [holds] the header `lockstead-holds` of a try that waits
 * @property {import("../admission/admission.js").AdmissionEntry} [entry] the admission of an acquire
 * @property {number} [timeout] default: that of the client
 * @property {number} [hedgeDelay] the silence after which the next try starts
 * @property {boolean} [persists] it goes on even if the endpoints look wrong
 * @property {boolean} [hedgesEagerly] it sends more copies to a single endpoint,
 *   where any of them may lead to a dead host
 * @property {boolean} [mustBeValid] a renewal that has run out is no answer
 * @property {Json} [done] the answer if another try has ended the lock
 * @property {boolean} [background] it doesn't keep the program running
 * @property {boolean} [isCleanup] a try that can't connect is closed early, since
 *   it would keep the program running
 * @property {boolean} [mayBeLate] a release whose token nobody else can have. Its
 *   time in the queue doesn't run while the event loop is blocked
 * @property {AbortSignal} [signal]
 * @property {(trouble: string) => void} [onTrouble] all endpoints have had some
 * @property {(verdict: Verdict) => void} [onFailure] a try has decided nothing
 * @property {(attempt: Try) => void} [onSlow] a try is silent for longer than
 *   `hedgeDelay`
 *
 * @typedef {object} Try
 * @property {Address} address
 * @property {import("../transport/exchange.js").Exchange} exchange
 * @property {boolean} isGreeting it only asks for the id of the cluster
 * @property {string | undefined} key
 * @property {Json | undefined} body
 * @property {number} started
 * @property {number} wait how long it may wait for the lock
 * @property {boolean} waitsOn the call has more time to wait than this try
 * @property {boolean} isBorrowing see `#mayBorrow` in the loop
 * @property {"young" | "slow" | "stale"} age
 * @property {(() => void)[]} timers
 */

const HEDGE_DELAY = 1_000;
// A node answers within 5 s. Only a try that is older than this is given up.
const STALE = 6_000;
const PAUSE_MIN = 50;
// How many more tries may be open with eager hedging. The hedge delay doubles after
// them, so that a late answer still finds its try.
const EAGER_TRIES = 6;

exports.EAGER_TRIES = EAGER_TRIES;
exports.HEDGE_DELAY = HEDGE_DELAY;
exports.PAUSE_MIN = PAUSE_MIN;
exports.STALE = STALE;
