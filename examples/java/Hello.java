import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import com.google.protobuf.ByteString;
import com.google.protobuf.Timestamp;
import common.Common;
import common.Common.HeaderType;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientInterceptors;
import io.grpc.Grpc;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.StatusRuntimeException;
import io.grpc.TlsChannelCredentials;
import io.grpc.protobuf.ProtoUtils;
import io.grpc.stub.ClientCalls;
import io.grpc.stub.MetadataUtils;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.MessageDigest;
import java.security.PrivateKey;
import java.security.SecureRandom;
import java.security.Signature;
import java.security.cert.CertificateFactory;
import java.security.interfaces.ECPrivateKey;
import java.security.spec.PKCS8EncodedKeySpec;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.concurrent.TimeUnit;
import msp.Identities.SerializedIdentity;
import ordain.Idempotent.Disposition;
import ordain.Idempotent.IdempotentRequest;
import ordain.Idempotent.IdempotentResponse;
import orderer.Ab;
import orderer.AtomicBroadcastGrpc;

/** Submits a transaction exactly once, and prints the transactions of the channel up to this one. */
public final class Hello {
  private static final int NONCE_BYTES = 24;
  /** The maximum value when read as unsigned. */
  private static final long FOR_EVER = -1;

  private static final Duration TIMEOUT = Duration.ofMinutes(3);
  /** The time after which the next node gets a copy. */
  private static final long RESPONSE_SECONDS = 5;
  private static final long RETRY_DELAY_MILLIS = 100;
  /** Broadcast, with the messages of idempotent submission. */
  private static final MethodDescriptor<IdempotentRequest, IdempotentResponse> BROADCAST =
      AtomicBroadcastGrpc.getBroadcastMethod().toBuilder(
              ProtoUtils.marshaller(IdempotentRequest.getDefaultInstance()),
              ProtoUtils.marshaller(IdempotentResponse.getDefaultInstance()))
          .build();

  private final String channel;
  private final ByteString creator;
  private final PrivateKey key;
  /** The first node is the current one. */
  private final List<Channel> nodes = new ArrayList<>();
  private long nextBlock = 1;

  /** Opens the channel of a connection file. */
  private Hello(Path path) throws IOException, GeneralSecurityException {
    JsonObject file = JsonParser.parseString(Files.readString(path)).getAsJsonObject();
    JsonObject identity = file.getAsJsonObject("identity");
    Path msp = path.resolveSibling(identity.get("msp").getAsString());
    byte[] certificate =
        pemFiles(msp.resolve("signcerts"), "CERTIFICATE").stream()
            .findFirst()
            .orElseThrow(() -> new IOException(msp.resolve("signcerts") + " has no certificate"))
            .getBytes(StandardCharsets.ISO_8859_1);
    channel = file.get("channel").getAsString();
    creator =
        SerializedIdentity.newBuilder()
            .setMspid(identity.get("msp_id").getAsString())
            .setIdBytes(ByteString.copyFrom(certificate))
            .build()
            .toByteString();
    key = privateKey(certificate, msp.resolve("keystore"));
    String authorities = file.getAsJsonObject("tls").get("ca").getAsString();
    var tls = TlsChannelCredentials.newBuilder().trustManager(path.resolveSibling(authorities).toFile());
    for (var node : file.getAsJsonArray("orderers")) {
      nodes.add(
          Grpc.newChannelBuilder(node.getAsJsonObject().get("address").getAsString(), tls.build())
              // Blocks may be larger than the 4 MB that gRPC accepts by default.
              .maxInboundMessageSize(Integer.MAX_VALUE)
              .build());
    }
  }

  /** The files of a folder that have a PEM block with this label, in order of name. */
  private static List<String> pemFiles(Path folder, String label) throws IOException {
    List<String> contents = new ArrayList<>();
    try (var files = Files.list(folder)) {
      for (Path file : files.filter(Files::isRegularFile).filter(Files::isReadable).sorted().toList()) {
        contents.add(Files.readString(file, StandardCharsets.ISO_8859_1));
      }
    }
    return contents.stream().filter(content -> content.contains("-----BEGIN " + label + "-----")).toList();
  }

  /** The key of the certificate. The keystore may also have keys of earlier enrolments. */
  private static PrivateKey privateKey(byte[] certificate, Path keystore) throws IOException, GeneralSecurityException {
    var x509 = CertificateFactory.getInstance("X.509").generateCertificate(new ByteArrayInputStream(certificate));
    for (String pem : pemFiles(keystore, "PRIVATE KEY")) {
      try {
        var pkcs8 = new PKCS8EncodedKeySpec(Base64.getMimeDecoder().decode(pem.replaceAll("-----[^-]+-----", "")));
        PrivateKey candidate = KeyFactory.getInstance(x509.getPublicKey().getAlgorithm()).generatePrivate(pkcs8);
        Signature probe = algorithm(candidate);
        probe.initSign(candidate);
        probe.update(certificate);
        byte[] signature = probe.sign();
        probe.initVerify(x509.getPublicKey());
        probe.update(certificate);
        if (probe.verify(signature)) {
          return candidate;
        }
      } catch (GeneralSecurityException | IllegalArgumentException otherKindOfKey) {
        // Try the next file.
      }
    }
    throw new IOException(keystore + " has no key that matches the certificate");
  }

  private static Signature algorithm(PrivateKey key) throws GeneralSecurityException {
    return Signature.getInstance(key instanceof ECPrivateKey ? "SHA256withECDSA" : "Ed25519");
  }

  private ByteString sign(byte[] message) throws GeneralSecurityException {
    Signature signer = algorithm(key);
    byte[] signature;
    do {
      signer.initSign(key);
      signer.update(message);
      signature = signer.sign();
    } while (key instanceof ECPrivateKey ec && hasHighS(signature, ec.getParams().getOrder()));
    return ByteString.copyFrom(signature);
  }

  /** Orderers accept only the lower of the two valid S values. S is the last part of the signature. */
  private static boolean hasHighS(byte[] signature, BigInteger order) {
    BigInteger s = new BigInteger(1, Arrays.copyOfRange(signature, signature[3] + 6, signature.length));
    return s.shiftLeft(1).compareTo(order) > 0;
  }

  private Common.Envelope envelope(HeaderType type, ByteString nonce, ByteString data) throws GeneralSecurityException {
    var channelHeader =
        Common.ChannelHeader.newBuilder()
            .setType(type.getNumber())
            .setTimestamp(Timestamp.newBuilder().setSeconds(Instant.now().getEpochSecond()))
            .setChannelId(channel)
            .setTxId(txId(nonce));
    var signatureHeader = Common.SignatureHeader.newBuilder().setCreator(creator).setNonce(nonce);
    var header =
        Common.Header.newBuilder()
            .setChannelHeader(channelHeader.build().toByteString())
            .setSignatureHeader(signatureHeader.build().toByteString());
    ByteString payload = Common.Payload.newBuilder().setHeader(header).setData(data).build().toByteString();
    return Common.Envelope.newBuilder().setPayload(payload).setSignature(sign(payload.toByteArray())).build();
  }

  private String txId(ByteString nonce) throws GeneralSecurityException {
    byte[] hash = MessageDigest.getInstance("SHA-256").digest(nonce.concat(creator).toByteArray());
    return HexFormat.of().formatHex(hash);
  }

  private static ByteString nonce() {
    byte[] nonce = new byte[NONCE_BYTES];
    new SecureRandom().nextBytes(nonce);
    return ByteString.copyFrom(nonce);
  }

  /** Follows the recipe in docs/spec/idempotent.md, and returns once the transaction is in a block. */
  private void submit(ByteString nonce, ByteString data) throws GeneralSecurityException, InterruptedException {
    var request = IdempotentRequest.newBuilder().setEnvelope(envelope(HeaderType.MESSAGE, nonce, data).toByteString());
    IdempotentResponse response = sendUntilAgreed(request.build());
    // BFT channels order only this type. Elsewhere it is avoided, because it ends the event streams of Fabric's peers.
    if (response.getStatus() == Common.Status.BAD_REQUEST) {
      request.setEnvelope(envelope(HeaderType.ENDORSER_TRANSACTION, nonce, data).toByteString());
      response = sendUntilAgreed(request.build());
    }
    if (response.getDisposition() == Disposition.DISPOSITION_ORDERED) {
      return; // a faulty BFT member has submitted the envelope of the query
    }
    if (response.getDisposition() == Disposition.DISPOSITION_UNRECOGNIZED) {
      throw new IllegalStateException("not ordered, because the nodes lack idempotent submission");
    }
    if (response.getDisposition() != Disposition.DISPOSITION_STALE) {
      throw new IllegalStateException("refused with " + response.getStatus() + ": " + response.getInfo());
    }
    // To survive a crash, save this request now, and send it unchanged after the restart.
    IdempotentRequest copy = request.setAbsentBelow(response.getHeight()).build();
    response = sendUntilAgreed(copy);
    if (response.getDisposition() != Disposition.DISPOSITION_ORDERED) {
      throw new IllegalStateException("the outcome is unknown: " + response.getInfo());
    }
  }

  /** Tries the nodes in turn, until enough of them agree on a position, a rejection, or the result of a query. */
  private IdempotentResponse sendUntilAgreed(IdempotentRequest request) throws InterruptedException {
    int faulty = (nodes.size() - 1) / 3;
    var responses = new HashMap<Channel, IdempotentResponse>();
    Instant deadline = Instant.now().plus(TIMEOUT);
    while (true) {
      IdempotentResponse response = send(nodes.get(0), request);
      responses.put(nodes.get(0), response);
      int needed =
          switch (response.getDisposition()) {
            case DISPOSITION_ORDERED, DISPOSITION_INVALID -> faulty + 1;
            case DISPOSITION_STALE -> request.getAbsentBelow() == 0 ? 2 * faulty + 1 : nodes.size();
            case DISPOSITION_UNRECOGNIZED, DISPOSITION_UNSUPPORTED -> nodes.size();
            default -> Integer.MAX_VALUE;
          };
      var byHeight = Comparator.comparingLong(IdempotentResponse::getHeight);
      var agreeing = responses.values().stream().filter(other -> agree(response, other)).sorted(byHeight).toList();
      if (agreeing.size() >= needed) {
        // Faulty nodes cannot choose the median height.
        return agreeing.get(faulty);
      }
      if (Instant.now().isAfter(deadline)) {
        throw new IllegalStateException("timed out, and the outcome is unknown: " + response.getInfo());
      }
      Collections.rotate(nodes, -1);
      Thread.sleep(RETRY_DELAY_MILLIS);
    }
  }

  private static boolean agree(IdempotentResponse one, IdempotentResponse other) {
    return one.getDisposition() == other.getDisposition()
        && one.getStatus() == other.getStatus()
        && one.getBlock() == other.getBlock()
        && one.getIndex() == other.getIndex();
  }

  private static IdempotentResponse send(Channel node, IdempotentRequest request) {
    if (request.getAbsentBelow() > 0) {
      System.err.println("sending a copy to " + node.authority());
    }
    var metadata = new Metadata();
    metadata.put(Metadata.Key.of("x-idempotent", Metadata.ASCII_STRING_MARSHALLER), "true");
    Channel idempotent = ClientInterceptors.intercept(node, MetadataUtils.newAttachHeadersInterceptor(metadata));
    var options = CallOptions.DEFAULT.withDeadlineAfter(RESPONSE_SECONDS, TimeUnit.SECONDS);
    try {
      return ClientCalls.blockingUnaryCall(idempotent, BROADCAST, options, request);
    } catch (StatusRuntimeException lost) {
      System.err.println(node.authority() + ": " + lost.getMessage());
      var unknown = IdempotentResponse.newBuilder().setDisposition(Disposition.DISPOSITION_UNKNOWN);
      return unknown.setInfo(lost.getMessage()).build();
    }
  }

  /** Prints the transactions up to the one with this ID. Continues with the next node if one fails. */
  private void follow(String last) throws GeneralSecurityException, IOException {
    for (int untried = nodes.size() - 1; untried > 0; untried--) {
      try {
        followCurrentNode(last);
        return;
      } catch (StatusRuntimeException | IllegalStateException error) {
        System.err.println(nodes.get(0).authority() + ": " + error.getMessage());
        Collections.rotate(nodes, -1);
      }
    }
    followCurrentNode(last);
  }

  private void followCurrentNode(String last) throws GeneralSecurityException, IOException {
    var seek =
        Ab.SeekInfo.newBuilder()
            .setStart(position(nextBlock))
            .setStop(position(FOR_EVER))
            // Keeps the stream open during an election.
            .setErrorResponse(Ab.SeekInfo.SeekErrorResponse.BEST_EFFORT)
            .build();
    Common.Envelope request = envelope(HeaderType.DELIVER_SEEK_INFO, nonce(), seek.toByteString());
    var messages =
        ClientCalls.blockingServerStreamingCall(
            nodes.get(0), AtomicBroadcastGrpc.getDeliverMethod(), CallOptions.DEFAULT, request);
    while (true) {
      Ab.DeliverResponse message = messages.next();
      if (!message.hasBlock()) {
        throw new IllegalStateException("delivery ended with " + message.getStatus());
      }
      for (ByteString entry : message.getBlock().getData().getDataList()) {
        var payload = Common.Payload.parseFrom(Common.Envelope.parseFrom(entry).getPayload());
        var header = Common.ChannelHeader.parseFrom(payload.getHeader().getChannelHeader());
        if (header.getType() != HeaderType.CONFIG.getNumber()) {
          long block = message.getBlock().getHeader().getNumber();
          System.out.println("block " + block + ": " + payload.getData().toStringUtf8());
        }
        if (header.getTxId().equals(last)) {
          return;
        }
      }
      nextBlock++;
    }
  }

  private static Ab.SeekPosition position(long number) {
    return Ab.SeekPosition.newBuilder().setSpecified(Ab.SeekSpecified.newBuilder().setNumber(number)).build();
  }

  public static void main(String[] arguments) throws Exception {
    if (arguments.length == 0) {
      throw new IllegalArgumentException("usage: Hello CONNECTION-FILE [TEXT]");
    }
    Hello channel = new Hello(Path.of(arguments[0]));
    ByteString nonce = nonce();
    String txId = channel.txId(nonce);
    System.out.println("submitting " + txId);
    try {
      channel.submit(nonce, ByteString.copyFromUtf8(arguments.length > 1 ? arguments[1] : "hello"));
    } catch (IllegalStateException error) {
      throw new IllegalStateException("transaction " + txId + ": " + error.getMessage(), error);
    }
    System.out.println("submitted " + txId);
    channel.follow(txId);
    System.exit(0); // the connection's threads would keep the JVM alive
  }
}
