package io.github.seqsvr;

import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.BasicFileAttributes;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.Base64;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;

/** The TLS settings, which follow changes of the PEM files. */
final class Tls {
    private static final Pattern KEY = Pattern.compile("-----BEGIN PRIVATE KEY-----([^-]+)-----END");

    private final Path ca;
    private final Path cert;
    private final Path key;
    private final boolean fromFiles;
    private SSLContext context;
    private String version;

    Tls(SeqsvrClient.Builder options) {
        ca = options.caFile;
        cert = options.certFile;
        key = options.keyFile;
        context = options.sslContext;
        fromFiles = context == null && (ca != null || cert != null);
        if ((cert == null) != (key == null)) {
            throw Check.invalid("a client certificate needs both a certificate file and a key file");
        }
        try {
            reload();
        } catch (IOException | GeneralSecurityException | IllegalArgumentException e) {
            throw Check.invalid("cannot load the TLS files: " + e);
        }
    }

    synchronized SSLSocketFactory socketFactory() {
        try {
            reload();
        } catch (IOException | GeneralSecurityException | IllegalArgumentException e) {
            // A rotation may have replaced only some of the files so far. The next connection tries again.
            SeqsvrClient.LOG.log(System.Logger.Level.DEBUG, "keeping the old TLS files", e);
        }
        return context == null ? (SSLSocketFactory) SSLSocketFactory.getDefault() : context.getSocketFactory();
    }

    private void reload() throws IOException, GeneralSecurityException {
        if (!fromFiles) {
            return;
        }
        String found = versionOf(ca) + versionOf(cert) + versionOf(key);
        if (!found.equals(version)) {
            SSLContext loaded = SSLContext.getInstance("TLS");
            loaded.init(cert == null ? null : keyManagers(), ca == null ? null : trustManagers(), null);
            context = loaded;
            version = found;
        }
    }

    private TrustManager[] trustManagers() throws IOException, GeneralSecurityException {
        KeyStore store = emptyStore();
        for (Certificate certificate : certificates(ca)) {
            store.setCertificateEntry("ca" + store.size(), certificate);
        }
        TrustManagerFactory factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        factory.init(store);
        return factory.getTrustManagers();
    }

    private KeyManager[] keyManagers() throws IOException, GeneralSecurityException {
        Matcher pem = KEY.matcher(Files.readString(key, StandardCharsets.ISO_8859_1));
        if (!pem.find()) {
            throw new IOException(key + " has no unencrypted PKCS #8 key: convert it with openssl pkcs8 -topk8 -nocrypt");
        }
        Certificate[] chain = certificates(cert);
        KeyFactory keys = KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm());
        char[] password = "in memory".toCharArray();
        KeyStore store = emptyStore();
        PKCS8EncodedKeySpec encoded = new PKCS8EncodedKeySpec(Base64.getMimeDecoder().decode(pem.group(1)));
        store.setKeyEntry("client", keys.generatePrivate(encoded), password, chain);
        KeyManagerFactory factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
        factory.init(store, password);
        return factory.getKeyManagers();
    }

    private static Certificate[] certificates(Path file) throws IOException {
        try (InputStream in = Files.newInputStream(file)) {
            Certificate[] found = CertificateFactory.getInstance("X.509").generateCertificates(in).toArray(Certificate[]::new);
            if (found.length == 0) {
                throw new CertificateException("the file is empty");
            }
            return found;
        } catch (CertificateException e) {
            throw new IOException(file + " has no valid PEM certificate: " + e.getMessage(), e);
        }
    }

    private static KeyStore emptyStore() throws IOException, GeneralSecurityException {
        KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        return store;
    }

    private static String versionOf(Path file) throws IOException {
        if (file == null) {
            return "none;";
        }
        BasicFileAttributes attributes = Files.readAttributes(file, BasicFileAttributes.class);
        return attributes.fileKey() + " " + attributes.lastModifiedTime() + " " + attributes.size() + ";";
    }
}
