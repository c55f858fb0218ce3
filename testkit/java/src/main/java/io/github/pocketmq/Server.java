package io.github.pocketmq;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.nio.file.Files;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;

/** One server process and its HTTP API. The process ends when its standard input closes, and so with the JVM. */
final class Server {
    /** The time for a start, and for a request beyond its own wait. */
    private static final Duration PATIENCE = Duration.ofMinutes(1);
    /** In bytes. The server closes the connection of a longer request. */
    private static final int MAX_REQUEST = 8 << 20;

    /** By the first word of their ready lines. */
    final Map<String, String> addresses = new ConcurrentHashMap<>();
    /** The name of the first group. */
    volatile String broker;
    private final LinkedList<String> log = new LinkedList<>();
    private final CountDownLatch started = new CountDownLatch(1);
    private File binary;
    private File temp;
    private Process process;

    /** Starts at the given addresses, or else at free ports. strict and chaos are the defaults of these flags, or "". */
    Server(List<String> flags, String strict, String chaos, Map<String, String> at) {
        String free = "127.0.0.1:0";
        try {
            extract();
            List<String> command = new ArrayList<>(Arrays.asList(binary.getPath(), "serve", "-exit-with-stdin",
                    "-namesrv", at.getOrDefault("namesrv", free),
                    "-grpc", at.getOrDefault("grpc", free), "-http", free, "-http-write", "-log", "info"));
            if (flags.stream().noneMatch(flag -> flag.matches("--?(c|config|group)(=.*)?"))) {
                command.addAll(Arrays.asList("-group", "broker-a@" + at.getOrDefault("broker", free)));
            }
            command.addAll(flags);
            ProcessBuilder builder = new ProcessBuilder(command).redirectErrorStream(true);
            builder.environment().keySet().removeIf(name -> name.startsWith("POCKETMQ_"));
            builder.environment().put("POCKETMQ_STRICT", strict);
            builder.environment().put("POCKETMQ_CHAOS", chaos);
            temp = Files.createTempDirectory("pocketmq-kit-").toFile(); // a server that exits normally removes it
            builder.environment().put("TMPDIR", temp.getPath());
            builder.environment().put("TMP", temp.getPath());
            process = builder.start();
            Thread reader = new Thread(this::read, "pocketmq-log");
            reader.setDaemon(true);
            reader.start();
            started.await(PATIENCE.getSeconds(), TimeUnit.SECONDS);
        } catch (IOException e) {
            close();
            throw error("start the server: " + e.getMessage() + "; java.io.tmpdir must allow programs to run", e);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
        if (!addresses.containsKey("http")) {
            close();
            throw error("the server did not start", null);
        }
        deleteBinary();
    }

    private void extract() throws IOException {
        String name = System.getProperty("os.name").toLowerCase(Locale.ROOT).split(" ")[0].replace("mac", "darwin");
        String platform = name + "-" + System.getProperty("os.arch").replace("x86_64", "amd64").replace("aarch64", "arm64");
        String program = name.equals("windows") ? "pocketmq.exe" : "pocketmq";
        try (InputStream in = Server.class.getResourceAsStream("bin/" + platform + "/" + program)) {
            if (in == null) {
                throw new PocketMQException("no server for " + platform + " is on the class path: add "
                        + "io.github.pocketmq:pocketmq-server with that classifier", null);
            }
            binary = Files.createTempDirectory("pocketmq-bin").resolve(program).toFile();
            Files.copy(in, binary.toPath());
            binary.setExecutable(true);
        }
    }

    /** On Windows it succeeds only after the process has ended. */
    private void deleteBinary() {
        if (binary != null && binary.delete()) {
            binary.getParentFile().delete();
        }
    }

    private void read() {
        try (BufferedReader output = new BufferedReader(new InputStreamReader(process.getInputStream(), UTF_8))) {
            for (String line; (line = output.readLine()) != null;) {
                if (line.matches("(namesrv|broker|grpc|http) .* ready")) {
                    String[] words = line.split(" ");
                    addresses.putIfAbsent(words[0], words[words.length - 2]);
                    if (words[0].equals("broker") && broker == null) {
                        broker = words[1];
                    }
                    if (words[0].equals("http")) { // the last ready line
                        started.countDown();
                    }
                } else {
                    append(line);
                }
            }
        } catch (IOException e) {
            append("read the log: " + e);
        } finally {
            started.countDown();
        }
    }

    private synchronized void append(String line) {
        log.add(line);
        if (log.size() > 1000) {
            log.remove();
        }
    }

    synchronized String log(int lines) {
        return String.join("\n", log.subList(Math.max(0, log.size() - lines), log.size()));
    }

    synchronized void clearLog() {
        log.clear();
    }

    private PocketMQException error(String text, Throwable cause) {
        String exit = process == null || process.isAlive() ? "" : "; the server has exited with status " + process.exitValue();
        return new PocketMQException(text + exit + "\n\nThe end of the server's log:\n" + log(20), cause);
    }

    /** Sends a POST, or a GET if body is null. The exception has a cause only if no response came. */
    Map<String, Object> request(String path, Map<String, ?> body, Duration wait) {
        String what = (body == null ? "GET " : "POST ") + path + ": ";
        byte[] data = body == null ? new byte[0] : Json.write(body).getBytes(UTF_8);
        if (data.length > MAX_REQUEST) {
            throw new PocketMQException(what + "the request of " + data.length + " bytes exceeds 8 MiB; send a smaller body", null);
        }
        try {
            URI uri = URI.create("http://" + addresses.get("http") + "/api/" + path);
            HttpURLConnection c = (HttpURLConnection) uri.toURL().openConnection(Proxy.NO_PROXY);
            c.setReadTimeout((int) Math.min(Integer.MAX_VALUE, PATIENCE.plus(wait.abs()).toMillis()));
            if (body != null) {
                c.setDoOutput(true);
                c.setRequestProperty("Content-Type", "application/json");
                try (OutputStream out = c.getOutputStream()) {
                    out.write(data);
                }
            }
            boolean ok = c.getResponseCode() == HttpURLConnection.HTTP_OK;
            InputStream in = ok ? c.getInputStream() : c.getErrorStream();
            if (in == null) {
                throw error(what + c.getResponseMessage(), null);
            }
            try (BufferedReader reader = new BufferedReader(new InputStreamReader(in, UTF_8))) {
                String text = reader.lines().collect(Collectors.joining("\n"));
                if (!ok) {
                    throw error(what + (text.startsWith("{") ? Json.parse(text).get("error") : text), null);
                }
                return Json.parse(text);
            }
        } catch (IOException e) {
            throw error(what + e, e);
        }
    }

    void close() {
        try {
            if (process != null) {
                process.getOutputStream().close();
                if (!process.waitFor(10, TimeUnit.SECONDS)) {
                    process.destroyForcibly().waitFor();
                }
            }
        } catch (IOException e) {
            process.destroyForcibly();
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
        deleteBinary();
        if (temp != null) {
            deleteTree(temp);
        }
    }

    private static void deleteTree(File file) {
        File[] children = file.delete() ? null : file.listFiles();
        if (children != null) {
            Arrays.stream(children).forEach(Server::deleteTree);
            file.delete();
        }
    }
}
