package io.github.pocketmq;

import java.util.List;
import java.util.Optional;
import java.util.Set;

/** One test's use of a server, with any version of JUnit. */
final class TestRun {
    private final PocketMQ server;
    private final String name;
    /** The value of Maven's -Dtest. */
    private final String selector;
    /** The server's chaos setting before the test, or null if the test has not changed it. */
    private String before;

    TestRun(PocketMQ server, String name, String selector) {
        this.server = server;
        this.name = name;
        this.selector = selector;
    }

    /** Takes the server until {@link #release}, which the caller owes unless this is interrupted. */
    void acquire() throws InterruptedException {
        server.inUse.lockInterruptibly();
    }

    /** Resets the server to the state after the setups. */
    void reset(List<ClassSetup> setups) {
        Set<String> lost = server.topicsIfRunning();
        lost.removeAll(server.topicsOfLastTest);
        server.reset(setups);
        lost.removeAll(server.topicsIfRunning());
        printWarnings("before"); // a Spring context's listeners have started
        if (!lost.isEmpty()) {
            System.err.println("PocketMQ's warning before " + name + ": the reset has deleted the topics " + lost
                    + ", which were created outside a test: create them with PocketMQ.createTopic in the class's setup, or with the flag -topic");
        }
    }

    /** Applies the test's own chaos setting, or else the one for all tests, or else the server's. */
    void beginChaos(Optional<String> own, String general) {
        before = server.chaos;
        server.usedChaos = null;
        server.generalChaos = general.isEmpty() && !before.equals("off") ? before : general;
        if (!server.setChaos(own.orElse(server.generalChaos.isEmpty() ? "off" : server.generalChaos)).equals("off")) {
            System.err.println("PocketMQ's chaos is on. " + howToRepeat());
        }
    }

    /** Prints the warnings and what is selected, and restores the server's own chaos setting. */
    void end(boolean printLog, boolean printChaos) {
        if (printLog) {
            System.err.println("PocketMQ's log:\n" + server.log());
        }
        printWarnings("in");
        if (before == null) {
            return;
        }
        try {
            if (server.usedChaos != null && printChaos) {
                String report = server.chaosReport();
                System.err.println("\n==== PocketMQ's chaos\n" + (report.isEmpty() ? "No faults were injected." : report) + "\n" + howToRepeat() + "\n");
            }
            server.setChaos(before);
        } catch (PocketMQException e) { // the server has crashed, and the next reset applies the setting
            server.chaos = before;
        }
    }

    /** Ends a test that has acquired the server. */
    void release(boolean failed) {
        try {
            end(failed, failed);
            server.topicsOfLastTest = server.topicsIfRunning();
        } finally {
            server.inUse.unlock();
        }
    }

    private void printWarnings(String when) {
        server.takeWarnings().forEach(text -> System.err.println("PocketMQ's warning " + when + " " + name + ": " + text));
    }

    private String howToRepeat() {
        return "To repeat this run: mvn test -Dtest='" + selector + "' -Dpocketmq.chaos=" + server.usedChaos
                + (server.strict.isEmpty() ? "" : " -Dpocketmq.strict=" + server.strict);
    }
}
