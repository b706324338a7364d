# needs: psycopg[binary]
# apt: ruby ruby-activerecord ruby-pg
"""Rails' migrations, models, locks and fixtures; schema.rb is dumped, loaded and dumped again."""

import pathlib
import subprocess
import sys

pathlib.Path("migrate").mkdir(exist_ok=True)
pathlib.Path("fixtures").mkdir(exist_ok=True)
pathlib.Path("fixtures/shops.yml").write_text("corner:\n  name: corner\n")
pathlib.Path("fixtures/items.yml").write_text("tea:\n  shop: corner\n  title: tea\n")
pathlib.Path("migrate/1_start.rb").write_text("""
class Start < ActiveRecord::Migration[6.1]
  def change
    enable_extension "pgcrypto"
    create_table(:shops, comment: "sellers") { |t| t.string :name, null: false, index: { unique: true }; t.jsonb :prefs, default: {}; t.uuid :token, default: -> { "gen_random_uuid()" }
      t.integer :items_count, default: 0; t.integer :visits, default: -1; t.inet :address; t.interval :delay; t.timestamps }
    create_table(:goods) { |t| t.references :shop, foreign_key: { on_delete: :cascade }; t.string :title, limit: 40, default: "new"; t.decimal :price, precision: 8, scale: 2, default: 0.5
      t.string :tags, array: true, default: []; t.integer :lock_version, default: 0; t.check_constraint "price >= 0", name: "not_negative" }
  end
end""")
pathlib.Path("migrate/2_grow.rb").write_text("""
class Grow < ActiveRecord::Migration[6.1]
  def change
    rename_table :goods, :items
    reversible { |way| way.up { add_index :items, "lower(title)", name: "by_title" }; way.down { remove_index :items, name: "by_title" } }
    add_index :items, [:shop_id, :price], order: { price: :desc }, where: "price > 1"
    add_index :items, :tags, using: :gin
    change_column_null :items, :title, false, "none"
  end
end""")
pathlib.Path("job.rb").write_text(r"""
require "logger"; require "active_record"; require "active_record/fixtures"; require "active_support/all"
def step(name)
  yield; puts "ok #{name}"
rescue => e
  $failed = true; puts "FAILED #{name} #{e.message[0, 1500]}"
end
def same(got, right) = got == right || raise("#{got.inspect} is not #{right.inspect}")
def db = ActiveRecord::Base.connection
def dump = ActiveRecord::SchemaDumper.dump(db, StringIO.new).string
ActiveRecord::Base.establish_connection(ARGV[0])
ActiveRecord::Migration.verbose = false
class Shop < ActiveRecord::Base; has_many :items; attribute :delay, :interval; end
class Item < ActiveRecord::Base; belongs_to :shop, counter_cache: true; end
migrations = ActiveRecord::MigrationContext.new("migrate", db.schema_migration)
step("migrate") { migrations.migrate; migrations.rollback; migrations.migrate; same migrations.current_version, 2 }
step("create") { %w[a b].each { |name| shop = Shop.create!(name: name, address: "127.0.0.9", delay: 90.minutes); 3.times { |n| shop.items.create!(price: n, tags: ["t#{n}"]) } }
  same Shop.first.slice(:items_count, :visits, :prefs, :delay).values, [3, -1, {}, 90.minutes] }
step("queries") { same Shop.eager_load(:items).where(items: { price: 1.. }).order(:name).limit(1).map { |s| s.items.size }, [2]
  same Item.joins(:shop).group("shops.name").sum(:price), { "a" => 3, "b" => 3 }
  same Item.where("? = ANY (tags)", "t1").in_batches(of: 1).sum { |batch| batch.update_all(title: "one") }, 2 }
step("uniqueness") { same Shop.create_or_find_by!(name: "a").id, 1
  Shop.validates :name, uniqueness: { case_sensitive: false }; same Shop.new(name: "A").valid?, false }
step("upsert") { same Shop.upsert_all([{ name: "b", visits: 4, created_at: Time.now, updated_at: Time.now }], unique_by: :name).rows, [[2]] }
step("locks") { 3.times.map { Thread.new { 3.times { shop = Shop.find(2); shop.with_lock { shop.update_columns(visits: shop.visits + 1) } } } }.each(&:join); same Shop.find(2).visits, 13 }
step("prepared across a migration") { Item.find(1); db.execute("ALTER TABLE items ADD note text"); same Item.find(1).id, 1 }
step("dump") { text = dump; File.write("schema.rb", text)
  same ['enable_extension "plpgsql"', 'comment: "sellers"', 'default: -1', 'default: "0.5"', 'default: [], array: true', 'order: { price: :desc }', 'using: :gin', 'name: "by_title"', 'on_delete: :cascade', 'not_negative', 'precision: 6'].reject { |part| text.include?(part) }, [] }
step("extensions") { same db.extensions.sort, %w[pgcrypto plpgsql] }
step("load") { load "./schema.rb"; same dump, File.read("schema.rb") }
step("fixtures") { Item.reset_column_information; ActiveRecord::FixtureSet.create_fixtures("fixtures", %w[items shops]); same Item.first.shop.name, "corner"; same Shop.create!(name: "next").id, Item.first.shop_id + 1 }
step("truncate") { db.truncate_tables(*db.tables); db.reset!; same Shop.count, 0 }
exit !$failed
""")
sys.exit(subprocess.run(["ruby", "job.rb", sys.argv[1]], timeout=380).returncode)
