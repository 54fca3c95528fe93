import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintWriter;
import java.net.Socket;

/** A subscriber of ../from_logs/broker.py that acknowledges a message, computes for a moment, and then logs it. */
public class AckFirst {
    public static void main(String[] arguments) throws IOException {
        Socket server = new Socket(arguments[0], 7000);
        server.setTcpNoDelay(true);
        PrintWriter requests = new PrintWriter(server.getOutputStream(), true);
        BufferedReader replies = new BufferedReader(new InputStreamReader(server.getInputStream()));
        while (true) {
            requests.println("next sub");
            String message = replies.readLine();
            if (message.isEmpty()) {
                continue;
            }
            requests.println("acknowledge sub " + message);
            long until = System.nanoTime() + 20_000_000;
            while (System.nanoTime() < until) {}
            System.out.println("got " + message);
            replies.readLine();
        }
    }
}
