// Tries the README's recipe, which the test appends to this file.

import java.time.Duration
import java.util.concurrent.atomic.AtomicInteger
import kotlinx.coroutines.*
import lockstead.*

val client: LocksteadClient = LocksteadClient.create()
val patient: LockOptions = LockOptions.defaults().waitUpTo(Duration.ofSeconds(120))

fun main() = runBlocking {
  moreWaitersThanThreadsAreServed()
  aHolderGetsANestedLockWhileACrowdWaits()
  repeat(100) { aWaiterThatIsCancelledAtItsGrantLeavesNothing() }
}

suspend fun moreWaitersThanThreadsAreServed() = coroutineScope {
  val inside = AtomicInteger()
  repeat(100) {
    launch {
      client.withLock("coroutines/crowd", patient) {
        check(inside.incrementAndGet() == 1)
        withContext(Dispatchers.IO) { inside.decrementAndGet() }
      }
    }
  }
}

suspend fun aHolderGetsANestedLockWhileACrowdWaits() = coroutineScope {
  val name = "coroutines/outer"
  client.withLock(name, patient) {
    repeat(80) { launch(start = CoroutineStart.UNDISPATCHED) { client.withLock(name, patient) {} } }
    withTimeout(60_000) { client.withLock("coroutines/inner", patient) {} }
  }
}

suspend fun aWaiterThatIsCancelledAtItsGrantLeavesNothing() = coroutineScope {
  val name = "coroutines/cancelled"
  val first = client.lock(name, patient)
  val waiter = launch(Dispatchers.Default) { client.withLock(name, patient) { awaitCancellation() } }
  while (client.get(name).waiters().isEmpty()) yield()
  first.close()
  waiter.cancelAndJoin()
  client.lock(name, patient).close() // A guard that was left behind would be renewed for ever.
}
