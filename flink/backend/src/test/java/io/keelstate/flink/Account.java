package io.keelstate.flink;

import java.io.IOException;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.common.typeutils.TypeSerializerSnapshot;
import org.apache.flink.core.memory.DataInputView;
import org.apache.flink.core.memory.DataOutputView;

/** A type whose second version has lost its middle field, with a serializer that takes its format from its snapshot. */
record Account(int id, int balance) {
    /** The version of the job that runs. A snapshot's class has the same name in both, and knows only its own. */
    static volatile int jobVersion = 1;

    private static final int DROPPED_FIELD = 555;

    static final class Serializer extends TypeSerializer<Account> {
        private static final long serialVersionUID = 1L;
        private final int format;

        Serializer(int format) {
            this.format = format;
        }

        @Override
        public void serialize(Account account, DataOutputView out) throws IOException {
            if (format != jobVersion) {
                throw new IOException("This serializer only reads format " + format + ".");
            }
            out.writeInt(account.id);
            if (format == 1) {
                out.writeInt(DROPPED_FIELD);
            }
            out.writeInt(account.balance);
        }

        @Override
        public Account deserialize(DataInputView in) throws IOException {
            int id = in.readInt();
            if (format == 1) {
                in.readInt();
            }
            return new Account(id, in.readInt());
        }

        @Override
        public Account deserialize(Account reuse, DataInputView in) throws IOException {
            return deserialize(in);
        }

        @Override
        public boolean isImmutableType() {
            return true;
        }

        @Override
        public TypeSerializer<Account> duplicate() {
            return this;
        }

        @Override
        public Account createInstance() {
            return new Account(0, 0);
        }

        @Override
        public Account copy(Account from) {
            return from;
        }

        @Override
        public Account copy(Account from, Account reuse) {
            return from;
        }

        @Override
        public void copy(DataInputView in, DataOutputView out) throws IOException {
            serialize(deserialize(in), out);
        }

        @Override
        public int getLength() {
            return -1;
        }

        @Override
        public boolean equals(Object other) {
            return other instanceof Serializer serializer && serializer.format == format;
        }

        @Override
        public int hashCode() {
            return format;
        }

        @Override
        public TypeSerializerSnapshot<Account> snapshotConfiguration() {
            return new Snapshot(format);
        }
    }

    public static final class Snapshot implements MigratingSnapshot<Account> {
        private int format;

        public Snapshot() {}

        Snapshot(int format) {
            this.format = format;
        }

        @Override
        public int getCurrentVersion() {
            return jobVersion;
        }

        @Override
        public void writeSnapshot(DataOutputView out) {}

        @Override
        public void readSnapshot(int readVersion, DataInputView in, ClassLoader classLoader) {
            format = readVersion;
        }

        @Override
        public TypeSerializer<Account> restoreSerializer() {
            return new Serializer(format);
        }
    }
}
