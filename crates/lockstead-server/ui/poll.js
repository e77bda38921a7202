// Polling: one request at a time, about once a second, and none while the tab is hidden.

import { ApiError } from "./api.js";

const INTERVAL_MS = 1000;

/**
 * Loads again and again until `signal` aborts. Nothing is reported after that.
 * @template T
 * @param {AbortSignal} signal
 * @param {() => Promise<T>} load
 * @param {(data: T) => void} onData
 * @param {(error: unknown) => void} onError
 */
export async function poll(signal, load, onData, onError) {
  while (!signal.aborted) {
    const interval = new Promise((resolve) => setTimeout(resolve, INTERVAL_MS));
    try {
      const data = await load();
      if (!signal.aborted) onData(data);
    } catch (error) {
      if (!signal.aborted) onError(error);
      // These would be refused again, and each 403 is a line in the audit log.
      if (
        error instanceof ApiError &&
        (error.status === 400 || error.status === 403)
      )
        return;
    }
    await interval;
    while (document.hidden) {
      await new Promise((resolve) =>
        document.addEventListener("visibilitychange", resolve, { once: true }),
      );
    }
  }
}
