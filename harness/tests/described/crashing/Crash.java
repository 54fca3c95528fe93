import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.logging.Level;
import java.util.logging.Logger;

/** Crash PLACE FAILURE: fails in a thread. It builds with Java 7 and later. */
public class Crash implements Runnable {
    private static String[] arguments;
    private static String missing;

    public static void main(String[] words) throws InterruptedException {
        arguments = words;
        if (words[0].equals("thread")) {
            new Thread(new Crash(), "applier").start();
            return;
        }

        FutureTask<Void> task = new FutureTask<Void>(new Crash(), null);
        task.run();
        try {
            task.get();
        } catch (ExecutionException failure) {
            Logger.getLogger("store").log(Level.WARNING, "request failed", failure);
        }
    }

    @Override
    public void run() {
        switch (arguments[1]) {
            case "null":
                missing.length();
                break;
            case "assertion":
                throw new AssertionError("the connection closed twice");
            case "refusal":
                throw new IllegalStateException("n2 leads");
            default:
                reset();
        }
    }

    private static void reset() {
        try (ServerSocket listener = new ServerSocket(0, 1, InetAddress.getLoopbackAddress());
                Socket client = new Socket(listener.getInetAddress(), listener.getLocalPort())) {
            Socket server = listener.accept();
            server.setSoLinger(true, 0);
            server.close();
            client.getInputStream().read();
        } catch (IOException failure) {
            throw new IllegalStateException("replication failed:\npeer n2", failure);
        }
    }
}
