// java JavaSums: says "ready", then prints sums of its input by code that Java chooses by the CPU.
import java.math.BigInteger;
import java.security.MessageDigest;
import java.util.Arrays;
import java.util.zip.CRC32;

public class JavaSums {
  static String sums(byte[] data, int rounds) throws Exception {
    MessageDigest digest = MessageDigest.getInstance("SHA-256");
    CRC32 crc = new CRC32();
    BigInteger number = new BigInteger(1, Arrays.copyOf(data, 256));
    for (int round = 0; round < rounds; round++) {
      digest.update(data);
      crc.update(data);
      digest.update(number.multiply(number.add(BigInteger.valueOf(round))).toByteArray());
      for (int i = 0; i < data.length; i++) data[i] += (byte) round;
    }
    return new BigInteger(1, digest.digest()).toString(16).concat(Long.toString(crc.getValue()));
  }

  public static void main(String[] arguments) throws Exception {
    sums(new byte[4096], 2000); // compiles it, for this CPU
    System.out.println("ready");
    System.out.println(sums(System.in.readAllBytes(), 200));
  }
}
