import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.KV;
import io.etcd.jetcd.KeyValue;
import io.etcd.jetcd.Watch;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.DeleteOption;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.watch.WatchResponse;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeoutException;

/**
 * Adds each value under deposits/ to the balance, and deletes the deposit.
 *
 * <p>With BUG=no-transaction, these writes are separate requests.
 */
public class Bank {
  private static final ByteSequence DEPOSITS = ByteSequence.from("deposits/", UTF_8);
  private static final ByteSequence BALANCE = ByteSequence.from("balance", UTF_8);
  private static final int TIMEOUT_S = 5;

  public static void main(String[] arguments) throws Exception {
    var endpoints = System.getenv("CONCLAVE_ENDPOINT_URLS").split(",");
    try (var client = Client.builder().endpoints(endpoints).build()) {
      var kv = client.getKVClient();
      var first = GetOption.builder().isPrefix(true).withLimit(1).build();
      while (true) {
        try {
          var deposits = kv.get(DEPOSITS, first).get(TIMEOUT_S, SECONDS);
          if (deposits.getKvs().isEmpty()) {
            awaitDeposit(client.getWatchClient(), deposits.getHeader().getRevision() + 1);
          } else {
            credit(kv, deposits.getKvs().get(0));
          }
        } catch (ExecutionException | TimeoutException error) {
          error.printStackTrace();
          SECONDS.sleep(1);
        }
      }
    }
  }

  private static void awaitDeposit(Watch watch, long revision) throws Exception {
    var event = new CompletableFuture<WatchResponse>();
    var option = WatchOption.builder().isPrefix(true).withRevision(revision).build();
    var watcher = watch.watch(DEPOSITS, option, event::complete, event::completeExceptionally);
    try (watcher) {
      event.get();
    }
  }

  private static void credit(KV kv, KeyValue deposit) throws Exception {
    var balance = kv.get(BALANCE).get(TIMEOUT_S, SECONDS).getKvs().get(0);
    var sum = ByteSequence.from(String.valueOf(amount(balance) + amount(deposit)), UTF_8);
    if ("no-transaction".equals(System.getenv("BUG"))) {
      kv.put(BALANCE, sum).get(TIMEOUT_S, SECONDS);
      kv.delete(deposit.getKey()).get(TIMEOUT_S, SECONDS);
      return;
    }
    kv.txn()
        .If(unchanged(balance), unchanged(deposit))
        .Then(
            Op.put(BALANCE, sum, PutOption.DEFAULT),
            Op.delete(deposit.getKey(), DeleteOption.DEFAULT))
        .commit()
        .get(TIMEOUT_S, SECONDS);
  }

  private static Cmp unchanged(KeyValue entry) {
    return new Cmp(entry.getKey(), Cmp.Op.EQUAL, CmpTarget.modRevision(entry.getModRevision()));
  }

  private static int amount(KeyValue entry) {
    return Integer.parseInt(entry.getValue().toString(UTF_8));
  }
}
