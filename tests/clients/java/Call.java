import static org.tikv.common.util.ConcreteBackOffer.newCustomBackOff;
import static org.tikv.shade.com.google.protobuf.ByteString.copyFromUtf8;

import java.util.List;
import java.util.Optional;
import org.tikv.common.BytePairWrapper;
import org.tikv.common.TiConfiguration;
import org.tikv.common.TiSession;
import org.tikv.common.exception.RawCASConflictException;
import org.tikv.txn.TwoPhaseCommitter;

/** Makes one call for ../go/outcomes/main.go, and prints its result. */
class Call {
  public static void main(String[] args) {
    try {
      call(args[0], args[1], args[2]);
      System.out.println("ok");
    } catch (RawCASConflictException mismatch) {
      System.out.println("mismatch: " + mismatch.getPrevValue().orElseThrow().toStringUtf8());
    } catch (Exception error) {
      System.out.println("error: " + error);
    }
    System.exit(0);
  }

  static void call(String name, String first, String second) {
    String scheduler = System.getenv("SCHEDULER");
    boolean isRaw = !name.equals("commit");
    var config = isRaw ? TiConfiguration.createRawDefault(scheduler) : TiConfiguration.createDefault(scheduler);
    config.setEnableAtomicForCAS(true);
    config.setWarmUpEnable(false);
    // With the defaults, the client resends a request before the store reports an unknown outcome.
    config.setTimeout(10_000);
    config.setRawKVWriteTimeoutInMS(10_000);
    var session = TiSession.create(config);
    var mine = copyFromUtf8("mine");
    if (name.equals("put")) {
      session.createRawClient().put(copyFromUtf8(first), mine);
    } else if (name.equals("swap")) {
      session.createRawClient().compareAndSet(copyFromUtf8(first), Optional.of(copyFromUtf8("old")), mine);
    } else {
      byte[] primary = first.getBytes(), value = mine.toByteArray();
      var txn = new TwoPhaseCommitter(session, session.getTimestamp().getVersion(), 20_000);
      txn.prewritePrimaryKey(newCustomBackOff(5000), primary, value);
      txn.prewriteSecondaryKeys(primary, List.of(new BytePairWrapper(second.getBytes(), value)).iterator(), 5000);
      txn.commitPrimaryKey(newCustomBackOff(5000), primary, session.getTimestamp().getVersion());
    }
  }
}
