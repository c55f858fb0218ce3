package kit;

import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.platform.engine.discovery.DiscoverySelectors.selectClass;

import io.github.pocketmq.PocketMQ;
import io.github.pocketmq.PocketMQException;
import io.github.pocketmq.PocketMQExtension;
import io.github.pocketmq.PocketMQRule;
import io.github.pocketmq.spring.AutoConfigurePocketMQ;
import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.stream.Stream;
import org.assertj.core.api.SoftAssertions;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;
import org.junit.runner.JUnitCore;
import org.junit.runner.RunWith;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;

/** Runs each row of switches.txt in a JVM of its own, which tries all entry points. */
public class SwitchesTest {
    private static final List<String> ENTRIES = List.of("start", "rule", "spring", "extension");
    private static String name = "strict";
    private static String own = "-";
    private static String[] flags = {};
    private static String found;

    static Stream<String> rows() throws IOException {
        return Files.readAllLines(Path.of("../../switches.txt")).stream().filter(line -> !line.startsWith("#"));
    }

    @ParameterizedTest
    @MethodSource("rows")
    void switchesMeanTheSameEverywhere(String line, @TempDir Path dir) throws Exception {
        check(line, dir);
    }

    @Test
    void thePlatformsFileReachesEveryEntryPoint(@TempDir Path dir) throws Exception {
        Files.writeString(dir.resolve("junit-platform.properties"), "pocketmq.strict=true\npocketmq.chaos=3\n");
        check("strict - - - true", dir);
        check("chaos 7 - - 7", dir);
    }

    @Test
    void aSwitchThatCannotReachSpringFailsTheTest() {
        assertThat(jupiter(Spring.class, Map.of("pocketmq.strict", "true"))).contains("-Dpocketmq.strict=true");
        assertThat(jupiter(StrictSpring.class, Map.of("pocketmq.strict", "true"))).isEqualTo("true");
        assertThat(jupiter(Spring.class, Map.of("pocketmq.strict", "false"))).isEqualTo("false");
        assertThat(junit4(OldSpring.class)).contains("needs JUnit 5");
    }

    private static void check(String line, Path dir) throws Exception {
        String[] row = line.split(" +", 5);
        List<String> command = new ArrayList<>(List.of(Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", dir + File.pathSeparator + System.getProperty("java.class.path")));
        if (!row[2].equals("-")) {
            command.add("-Dpocketmq." + row[0] + "=" + row[2]);
        }
        command.addAll(List.of(SwitchesTest.class.getName(), row[0], row[3]));
        ProcessBuilder builder = new ProcessBuilder(command).directory(dir.toFile()).redirectErrorStream(true);
        builder.environment().put("POCKETMQ_" + row[0].toUpperCase(Locale.ROOT), row[1].equals("-") ? "" : row[1]);
        String output = new String(builder.start().getInputStream().readAllBytes());
        SoftAssertions softly = new SoftAssertions();
        for (String entry : ENTRIES.subList(0, row[3].matches("dir|true") ? 3 : 4)) { // the extension takes no flags
            String got = output.lines().filter(l -> l.startsWith(entry + "=")).findFirst().orElse(output);
            softly.assertThat(got).matches(entry + "=" + (row[4].startsWith("fails:") ? row[4].replace("fails:", "fails:.*") + ".*" : row[4]));
        }
        softly.assertAll();
    }

    public static void main(String[] args) {
        name = args[0];
        own = args[1];
        flags = Map.of("dir", new String[] {"-dir", "data"}, "true", new String[] {"-strict"}).getOrDefault(own, flags);
        try (PocketMQ mq = PocketMQ.start(flags)) {
            probe(mq);
        } catch (PocketMQException e) {
            found = failure(e);
        }
        System.out.println("\nstart=" + found);
        System.out.println("\nrule=" + junit4(Rule.class));
        Class<?> spring = own.equals("dir") ? DirSpring.class : own.equals("true") ? StrictSpring.class : Spring.class;
        System.out.println("\nspring=" + jupiter(spring, Map.of()));
        System.out.println("\nextension=" + jupiter(Extension.class, Map.of()));
    }

    private static void probe(PocketMQ mq) {
        if (name.equals("chaos")) {
            found = own.matches("-|dir") ? (String) mq.get("chaos").get("setting") : mq.setChaos(own);
            return;
        }
        try {
            mq.post("topics/mixed/create", Map.of("type", "MIXED"));
            found = "false";
        } catch (PocketMQException e) {
            found = String.valueOf(e.getMessage().contains("MIXED message type is not supported"));
        }
    }

    private static String failure(Throwable e) {
        return e == null ? "" : "fails:" + e.toString().replace('\n', ' ') + failure(e.getCause());
    }

    private static String junit4(Class<?> tests) {
        found = null;
        return JUnitCore.runClasses(tests).getFailures().stream().map(f -> failure(f.getException())).findFirst().orElse(found);
    }

    private static String jupiter(Class<?> tests, Map<String, String> parameters) {
        found = null;
        SummaryGeneratingListener listener = new SummaryGeneratingListener();
        LauncherFactory.create().execute(
                LauncherDiscoveryRequestBuilder.request().selectors(selectClass(tests)).configurationParameters(parameters).build(), listener);
        return listener.getSummary().getFailures().stream().map(f -> failure(f.getException())).findFirst().orElse(found);
    }

    public static class Rule {
        @org.junit.ClassRule public static final PocketMQRule rule = new PocketMQRule(flags);

        @org.junit.Test public void test() { probe(rule.mq()); }
    }

    @ExtendWith(PocketMQExtension.class)
    static class Extension {
        @Test void test(PocketMQ mq) { probe(mq); }
    }

    @SpringJUnitConfig(Object.class)
    @AutoConfigurePocketMQ
    static class Spring {
        @Test void test(PocketMQ mq) { probe(mq); }
    }

    @AutoConfigurePocketMQ(strict = true)
    static class StrictSpring extends Spring {
    }

    @AutoConfigurePocketMQ(flags = {"-dir", "data"})
    static class DirSpring extends Spring {
    }

    @SuppressWarnings("deprecation") // in Spring 7
    @RunWith(org.springframework.test.context.junit4.SpringRunner.class)
    @org.springframework.test.context.ContextConfiguration(classes = Object.class)
    @AutoConfigurePocketMQ(chaos = "7")
    public static class OldSpring {
        @org.junit.Test public void test() { }
    }
}
